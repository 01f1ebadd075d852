"""Which boot sets are active: the route on which heads report that, and the one with the answers of all."""

from agent.boot.survey import SetSurvey
from agent.boot.wire import LIST_SETS, SERVED_SETS, ServedSets, SetHeads
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(SERVED_SETS, RouteAccess.OTHER_HEAD, has_transient_refusals=True)
async def read_served(request: RequestContext, survey: SetSurvey) -> Result[ServedSets]:
    """Report to another head which boot sets are active in this head's boot directory."""
    return Result(await survey.look_here())


@Route(LIST_SETS, RouteAccess.TOKEN, "BootConfigsRead")
async def list_sets(request: RequestContext, survey: SetSurvey) -> Result[list[SetHeads]]:
    """List the boot configurations that have a kernel, each with the heads that serve its current boot set."""
    return Result(await survey.survey())


def routes(survey: SetSurvey) -> list[Route]:
    """Return the routes about the boot directories."""
    return [read_served.bind(survey), list_sets.bind(survey)]
