"""`setup` sent a ClusterWare head to the guide for existing sites, which does not mention the platform."""

import pytest

from agent.config import Config, FilesConfig
from agent.ctl.commands.setup import views
from agent.ctl.commands.setup.views import Setup
from tests.support.agents.daemon import ROOT

PLATFORM = ("On a ClusterWare head", "install.md")
EXISTING_SITE = ("Add the agent to an existing site", "existing-site.md")


@pytest.mark.parametrize(
    ("config", "guide"),
    [
        (Config(store_from_platform=True), PLATFORM),
        (Config(store_from_platform=True, files=FilesConfig(platform_url="http://localhost")), PLATFORM),
        (Config(files=FilesConfig(platform_url="http://localhost")), PLATFORM),
        (Config(store_from_platform=True, files=FilesConfig(records_complete=True)), EXISTING_SITE),
        (Config(), EXISTING_SITE),
    ],
)
def test_setup_names_the_guide_for_this_kind_of_head(config, guide):
    title, page = guide
    *_, note = views.prepared(Setup(["Wrote it"], config, (), is_existing_site=True))
    assert f'see "{title}" in the manual' in str(note)
    assert f"# {title}\n" in (ROOT / "docs/how-to" / page).read_text()
