"""The options of cw-headctl setup."""

from argparse import ArgumentParser

from agent.base.arguments.options import CommaList
from agent.base.text.forms import normalize_uid
from agent.ctl.commands.setup.install import install_agent
from agent.ctl.commands.setup.remove import remove_agent
from agent.ctl.commands.setup.views import Setup, Uninstallation
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import Arguments, add_config_option
from agent.ctl.commands.shared.url_option import warn_of_url_list
from agent.ctl.display.result import Result


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, setup, scope="this head", root=True)
    parser.add_argument(
        "--uid",
        metavar="UID",
        type=normalize_uid,
        help="this head's uid (default: the platform's, the former, or a new one)",
    )
    parser.add_argument("--store", metavar="DIRECTORY", help="the directory for images, kernels and ISOs")
    parser.add_argument("--boot", metavar="DIRECTORY", help="the directory from which nodes boot, such as /srv/boot")
    text = "services to supervise, such as 'clusterware*, httpd'"
    parser.add_argument("--services", metavar="PATTERNS", action=CommaList, help=text)
    text = "the platform's REST API, which knows the needed files"
    parser.add_argument("--platform-url", metavar="URL", type=warn_of_url_list, help=text)
    parser.add_argument(
        "--remove", action="store_true", help="stop the agent of an installation by pip, and remove its units"
    )
    add_config_option(parser)


def setup(arguments: Arguments) -> Result[Setup] | Result[Uninstallation] | Result[None]:
    """Set this head up, or undo that."""
    if arguments.remove:
        return remove_agent(arguments)
    return install_agent(arguments)
