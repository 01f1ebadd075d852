"""The `sitecustomize` of heads on which tests install the agent: a cache for the compiler, as ccache is for C.

Compiling takes three quarters of an installation, and the tests install the same files about a hundred times.
Heads with another system than this machine's have no cache.
"""

import sys

DIRECTORY = "/var/cache/compiled"


def _use_cache():
    import hashlib
    import marshal
    import os
    from importlib.machinery import SourceFileLoader
    from importlib.util import MAGIC_NUMBER

    compile_source = SourceFileLoader.source_to_code

    def source_to_code(loader, data, path, *, _optimize=-1):
        key = hashlib.sha256(repr((MAGIC_NUMBER, path, _optimize, data)).encode()).hexdigest()
        try:
            with open(f"{DIRECTORY}/{key}", "rb") as cached:
                return marshal.loads(cached.read())
        except FileNotFoundError:
            code = compile_source(loader, data, path, _optimize=_optimize)
        draft = f"{DIRECTORY}/{os.urandom(8).hex()}.new"
        with open(draft, "wb") as cached:
            cached.write(marshal.dumps(code))
        os.rename(draft, f"{DIRECTORY}/{key}")
        return code

    if os.access(DIRECTORY, os.W_OK):
        SourceFileLoader.source_to_code = source_to_code


if __name__ == "sitecustomize" and any(word.endswith(("compileall", "pip")) for word in sys.orig_argv[:4]):
    _use_cache()
