// For the page in Cockpit. `make lint-scripts` copies this folder to build/eslint, and runs ESLint from there.
import js from "@eslint/js";
import globals from "globals";

export default [
    js.configs.recommended,
    {
        languageOptions: { globals: { ...globals.browser, cockpit: "readonly" } },
        rules: { "eqeqeq": "error", "no-var": "error", "prefer-const": "error" },
    },
];
