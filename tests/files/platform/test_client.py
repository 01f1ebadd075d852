"""References from the platform's REST API: complete, or an error with the reason."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import jwt
import pytest
from aiohttp import web

from agent.base.errors import Conflict, Unavailable
from agent.base.state_file import JsonStateFile
from agent.config import Config, FilesConfig, LiveConfig, StateConfig
from agent.files.platform.answers import MAX_BYTES, MAX_OBJECTS, MAX_PAGES, MAX_VALUES, AnswerBudget
from agent.files.platform.client import PARALLEL_REQUESTS, TIMEOUTS_IN_ALL, PlatformClient
from agent.files.platform.objects import STATE_FILE, PlatformObjects
from agent.records.record import Kind
from tests.support.etcd.members import server_certificate
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.platform_server import Respond, application, from_objects, serving, success, tls
from tests.support.keys.pki import authority
from tests.support.machine.disks import DISKS

TOKEN = "secret.platform.token"
IMAGE, BOOTCONFIG, REPO = ("a" * 32, "b" * 32, "c" * 32)


def stored(filename: str) -> dict[str, Any]:
    """A file as the platform's objects refer to it."""
    return {"chksum": "sha1:ab", "filename": filename, "mtime": "2024-08-02", "size": 7}


def everything() -> dict[str, dict[str, Any]]:
    return {
        "images": {IMAGE: {"name": "compute", "content": {"cwsquash": stored("image")}}},
        "bootconfigs": {
            BOOTCONFIG: {
                "kernel": stored("kernel"),
                "cmdline": "root=live:http://head1/storage/live.squashfs",
            }
        },
        "repos": {REPO: {"name": "rocky", "iso": stored("iso")}},
    }


class Platform:
    """A platform that answers with `list_objects`, or as `respond` says, and the agent's end of it."""

    def __init__(self, directory: Path) -> None:
        self.objects = everything()
        self.respond: Respond | None = None
        self.collection = "images"
        """The list that `respond` answers."""
        self.respond_one: Respond | None = None
        """Answers the routes of single objects."""
        self.requests: list[str] = []
        self.clock = StillClock()
        self.directory = directory
        self.token = directory / "token"
        self.token.write_text(f"{TOKEN}\n")
        self.url = ""

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(request.path_qs)
        if self.respond is not None and request.match_info.get("collection") == self.collection:
            return await self.respond(request)
        if self.respond_one is not None and "uid" in request.match_info:
            return await self.respond_one(request)
        return from_objects(request, self.objects)

    def source(self, *, time_limit: float = 30.0, url: str | None = None, ca: str = "ca.pem") -> PlatformObjects:
        """A source as a newly started agent has it."""
        files = FilesConfig(
            platform_url=self.url if url is None else url,
            platform_token=self.token,
            platform_ca=self.directory / ca,
        )
        live = LiveConfig(Config(files=files, state=StateConfig(directory=self.directory)))
        state_file = JsonStateFile(DISKS, self.directory / STATE_FILE)
        return PlatformObjects(
            PlatformClient(DISKS, live, self.clock, time_limit).fetch_objects,
            MemoryFiles().stat_files,
            state_file,
            live,
            self.clock,
        )


@pytest.fixture
async def platform(tmp_path: Path) -> AsyncIterator[Platform]:
    ca = authority()
    (tmp_path / "ca.pem").write_text(ca.pem)
    (tmp_path / "other.pem").write_text(authority().pem)
    certificate = server_certificate(ca, ["127.0.0.1"]).write(tmp_path / "server.pem")
    made = Platform(tmp_path)
    async with serving(application(TOKEN, made.answer), tls(certificate)) as made.url:
        yield made


async def refusal(source: PlatformObjects) -> str:
    with pytest.raises(Unavailable) as caught:
        await source.list_references()
    assert str(source.error) == caught.value.reason
    return caught.value.reason


async def test_every_filename_and_every_text_is_a_reference(platform: Platform) -> None:
    source = platform.source()
    assert {"image", "kernel", "iso", "/storage/live.squashfs"} <= await source.list_references()
    assert [(record.kind, record.uid) for record in await source.list_objects()] == [
        (Kind.IMAGE, IMAGE),
        (Kind.BOOTCONFIG, BOOTCONFIG),
        (Kind.REPO, REPO),
    ]
    assert source.error is None


def image(number: int) -> dict[str, Any]:
    """One image by its uid."""
    return {f"{number:032}": {"content": stored(f"file{number}")}}


def paged(form: str) -> Respond:
    """Three pages of images, linked in one of the usual ways."""

    async def respond(request: web.Request) -> web.StreamResponse:
        number = int(request.query.get("page", 0))
        following = f"/api/v1/images?page={number + 1}" if number < 2 else None
        match form:
            case "a path":
                return success(image(number), next=following)
            case "a URL in meta":
                url = str(request.url.join(request.url.with_query(page=number + 1))) if following else ""
                return success(image(number), meta={"next": url, "total": 3})
            case "a header":
                answer = success(image(number))
                if following:
                    answer.headers["Link"] = f'<{following}>; rel="next"'
                return answer
            case _:
                return success(image(number), links={"next": following})

    return respond


@pytest.mark.parametrize("form", ["a path", "a URL in meta", "a header", "a path in links"])
async def test_all_pages_are_read(platform: Platform, form: str) -> None:
    platform.respond = paged(form)
    assert {"file0", "file1", "file2", "kernel", "iso"} <= await platform.source().list_references()


def answering(body: bytes | web.Response | web.HTTPException) -> Respond:
    """One answer to everything."""

    async def respond(_request: web.Request) -> web.StreamResponse:
        if isinstance(body, web.HTTPException):
            raise body
        return body if isinstance(body, web.Response) else web.Response(body=body)

    return respond


async def broken_off(request: web.Request) -> web.StreamResponse:
    """Half an answer, then the connection breaks."""
    answer = web.StreamResponse(headers={"Content-Length": "1000"})
    await answer.prepare(request)
    await answer.write(b'{"success": true, "data": {')
    assert request.transport is not None
    request.transport.abort()
    return answer


async def broken_second_page(request: web.Request) -> web.StreamResponse:
    """The first page is good."""
    if "page" in request.query:
        return web.json_response({"success": False, "reason": "Database is locked"}, status=500)
    return success(image(1), next="?page=2")


async def same_page(request: web.Request) -> web.StreamResponse:
    """A server that does not know the parameter of its own link."""
    return success(image(1), next=f"?page={len(request.query_string)}")


@pytest.mark.parametrize(
    ("respond", "why"),
    [
        (answering(success(["compute"])), "'compute' is not a UID"),
        (answering(success([{"name": "compute"}])), "'None' is not a UID"),
        (answering(success([IMAGE, IMAGE])), "is listed twice"),
        (answering(success(None)), "`data` is no list of objects"),
        (answering(success({"images": {}})), "'images' is not a UID"),
        (answering(web.json_response({"data": everything()["images"]})), "reports a failure"),
        (
            answering(web.json_response({"success": False, "reason": "No access"})),
            "reports a failure: No access",
        ),
        (answering(b'{"success": true, "data": {"'), "Input data was truncated"),
        (
            answering(f'{{"success": true, "data": {{"{IMAGE}": {{"a": 1}}, "{IMAGE}": {{}}}}}}'.encode()),
            "the same name twice",
        ),
        (answering(b"<html>"), 'the answer is not {"success": true, "data": {"<uid>": {...}}}'),
        (answering(web.HTTPFound("https://192.0.2.1/api/v1/images")), "HTTP status 302 (https://192.0.2.1/api/v1"),
        (answering(success(image(1), next="//192.0.2.1/images")), "the next page is on another server: https://192.0"),
        (answering(success(image(1), meta={"total": 2})), "`total` is 2, but 1 arrived"),
        (answering(success(image(1), total=2, meta={"total": 1})), "`total` is 2, but 1 arrived"),
        (answering(success(image(1), meta={"pages": 2, "total": 1})), "`pages` is 2, but 1 arrived"),
        (answering(success(image(1) | image(2), total_pages=2)), "`total_pages` is 2, but 1 arrived"),
        (answering(success(image(1), has_more=True)), "`has_more` is set, but there is no link"),
        (answering(success(image(1), meta={"pagination": {"total": "2"}})), "`total` is 2, but 1 arrived"),
        (answering(success(image(1), meta={"last_page": 2})), "`last_page` is 2, but 1 arrived"),
        (answering(success(image(1), _links={"next": {"href": "2"}})), "`next` is set"),
        (answering(success(image(1), errors=["timeout"])), "`errors` is set"),
        (answering(web.HTTPForbidden()), "HTTP status 403"),
        (broken_off, "the connection broke before the answer was complete"),
        (broken_second_page, "HTTP status 500 (Database is locked)"),
        (same_page, "two pages have the same object"),
    ],
)
async def test_an_incomplete_answer_is_refused(platform: Platform, respond: Respond, why: str) -> None:
    platform.respond = respond
    reason = await refusal(platform.source())
    assert reason.startswith(f"cannot read the platform's images: {platform.url}/images: ")
    assert why in reason
    curl = f'curl --cacert {platform.directory}/ca.pem --oauth2-bearer "$(cat {platform.token})" {platform.url}/images'
    assert reason.endswith(f". Run: {curl}")


JWT = f"eyJhbGciOiJIUzI1NiJ9.e30.{'s' * 43}"


@pytest.mark.parametrize(
    "content",
    [
        f"{JWT}\n".encode(),
        f"{JWT}\r\n".encode(),
        json.dumps({"refresh_token": "a.b.c", "access_token": JWT}, indent=2).encode(),
        f"# für den Agenten\nexport TOKEN='{JWT}'\n".encode(),
        f"Authorization: Bearer {JWT}".encode("utf-8-sig"),
    ],
    ids=["plain", "CRLF", "JSON", "variable", "byte order mark"],
)
async def test_the_advised_curl_sends_the_token_that_the_agent_has_sent(platform: Platform, content: bytes) -> None:
    sent = []

    async def forbid(request: web.Request) -> web.StreamResponse:
        sent.append(request.headers["Authorization"])
        return web.Response(status=403)

    platform.token = platform.directory / "the token"
    platform.token.write_bytes(content)
    async with serving(application(JWT, forbid), tls(platform.directory / "server.pem")) as url:
        reason = await refusal(platform.source(url=url))
        curl = await asyncio.create_subprocess_shell(f"curl --silent --noproxy '*' {reason.partition('Run: curl ')[2]}")
        await curl.wait()
    assert sent == [f"Bearer {JWT}"] * 2
    assert JWT not in reason


LISTS: dict[str, Callable[[dict[str, Any]], object]] = {
    "uids": list,
    "empty objects": lambda objects: {uid: {} for uid in objects},
    "names": lambda objects: dict.fromkeys(objects, "name"),
    "summaries": lambda objects: {uid: {"name": "name"} for uid in objects},
    "a list of summaries": lambda objects: [{"uid": uid, "name": "name"} for uid in objects],
}


@pytest.mark.parametrize("form", LISTS)
async def test_an_object_without_files_in_the_list_is_read_itself(platform: Platform, form: str) -> None:
    platform.respond = answering(success(LISTS[form](platform.objects["images"])))
    assert "image" in await platform.source().list_references()
    assert [path for path in platform.requests if not path.endswith("s")] == [f"/api/v1/image/{IMAGE}"]


async def test_objects_are_read_a_few_at_a_time(platform: Platform) -> None:
    uids, waiting, most, enough = [f"{number:032}" for number in range(30)], set(), 0, asyncio.Event()

    async def respond_one(request: web.Request) -> web.StreamResponse:
        nonlocal most
        waiting.add(uid := request.match_info["uid"])
        if (most := max(most, len(waiting))) == PARALLEL_REQUESTS:
            enough.set()
        await enough.wait()
        waiting.remove(uid)
        return success({"content": stored(f"file{int(uid)}")})

    platform.respond, platform.respond_one = answering(success(uids)), respond_one
    assert {f"file{number}" for number in range(30)} <= await platform.source().list_references()
    assert most == PARALLEL_REQUESTS


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        (web.json_response({"success": False, "reason": "No image"}, status=404), "HTTP status 404 (No image)"),
        (web.HTTPNotFound(), "HTTP status 404"),
        (web.HTTPForbidden(), "needs the permission ImagesRead"),
        (web.HTTPBadGateway(), "HTTP status 502"),
        (success({}), "does not have this object"),
        (success({IMAGE: {}}), "does not have this object"),
        (success(image(1)), "does not have this object"),
        (success([IMAGE]), "does not have this object"),
    ],
)
async def test_a_listed_object_that_cannot_be_read_is_not_empty(
    platform: Platform, answer: web.Response, why: str
) -> None:
    async def respond(_request: web.Request) -> web.StreamResponse:
        return success({IMAGE: {"name": "compute"}})

    platform.respond, platform.respond_one = respond, answering(answer)
    reason = await refusal(platform.source())
    assert f"{platform.url}/image/{IMAGE}: " in reason
    assert why in reason
    assert "accept-empty" not in reason


async def test_an_object_that_is_deleted_during_the_reading_is_no_failure(platform: Platform) -> None:
    lists = [[IMAGE], [IMAGE, "d" * 32]]

    async def respond(_request: web.Request) -> web.StreamResponse:
        return success(lists.pop())

    platform.respond = respond
    assert "image" in await platform.source().list_references()


async def test_a_repository_with_urls_needs_no_route_of_its_own(platform: Platform) -> None:
    platform.objects["repos"]["d" * 32] = {"urls": ["http://head1/storage/mirror"]}
    platform.respond_one = answering(web.HTTPNotFound())
    assert "/storage/mirror" in await platform.source().list_references()


@pytest.mark.parametrize(
    ("collection", "entry"),
    [
        ("images", {"name": "new", "content": None}),
        ("bootconfigs", {"name": "disk", "kernel": {}}),
        ("distros", {"name": "rocky", "repos": [REPO]}),
    ],
)
async def test_an_object_that_shows_it_has_no_file_needs_no_route_of_its_own(platform, collection, entry):
    platform.objects.setdefault(collection, {})["d" * 32] = entry
    platform.respond_one = answering(web.HTTPNotFound())
    assert "image" in await platform.source().list_references()


async def test_git_repositories_and_distributions_refer_to_files(platform: Platform) -> None:
    platform.objects |= {"gitrepos": {}, "distros": {IMAGE: {"name": "rocky"}}}
    assert "image" in await platform.source().list_references()
    platform.objects["gitrepos"] = {REPO: {"archive": {"content": stored("archive")}}}
    platform.objects["distros"] = {REPO: {"logo": stored("logo")}}
    assert {"archive", "logo"} <= await platform.source().list_references()


@pytest.mark.parametrize(("collection", "permission"), [("gitrepos", "GitReposRead"), ("distros", "DistrosRead")])
async def test_a_missing_permission_is_named(platform: Platform, collection: str, permission: str) -> None:
    platform.collection, platform.respond = collection, answering(web.HTTPForbidden())
    assert f"needs the permission {permission}" in await refusal(platform.source())


@pytest.mark.parametrize("key", [IMAGE, "compute"])
async def test_the_file_of_a_deleted_image_is_held_while_it_is_booted(platform: Platform, key: str) -> None:
    async def released() -> dict[str, str]:
        platform.clock.move(3000)
        source = platform.source()
        await source.list_references()
        return await source.list_released()

    await released()
    platform.objects["bootconfigs"][BOOTCONFIG] |= {"image": key, "name": "boot"}
    platform.objects["images"] = image(1)
    for _ in range(3):
        assert (await released())["image"] == f"was a file of image {key}, which boot configuration boot still names"
    del platform.objects["bootconfigs"][BOOTCONFIG]["image"]
    assert ["image" in await released() for _ in range(3)] == [True, True, False]


async def test_a_slow_answer_times_out(platform: Platform) -> None:
    ended = asyncio.Event()

    async def respond(_request: web.Request) -> web.StreamResponse:
        await ended.wait()
        return success({})

    platform.respond = respond
    assert "the answer was not complete within 0.1 s" in await refusal(platform.source(time_limit=0.1))
    ended.set()


async def test_many_answers_that_are_each_in_time_have_a_limit_together(
    platform: Platform, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_limit = 1000.0
    loop = asyncio.get_running_loop()
    real_time = loop.time
    skipped = 0.0
    monkeypatch.setattr(loop, "time", lambda: real_time() + skipped)
    barrier = asyncio.Barrier(PARALLEL_REQUESTS)

    async def respond_one(_request: web.Request) -> web.StreamResponse:
        nonlocal skipped
        if await barrier.wait() == PARALLEL_REQUESTS - 1:  # The last to arrive moves the clock, before any answer.
            skipped += 0.75 * time_limit
        return success({"content": stored("image")})

    uids = [f"{number:032}" for number in range(2 * TIMEOUTS_IN_ALL * PARALLEL_REQUESTS)]
    platform.respond = answering(success(uids))
    platform.respond_one = respond_one
    assert "reading all objects takes more than 10000 s" in await refusal(platform.source(time_limit=time_limit))


async def test_an_answer_with_too_many_values_is_refused(platform: Platform) -> None:
    platform.respond = answering(success(image(1), padding=[0] * MAX_VALUES))
    assert "larger than the limit of 1,000,000 values" in await refusal(platform.source())


@pytest.mark.parametrize(
    ("add", "times", "unit"),
    [
        (lambda budget: budget.add_text(b" " * 2**20), MAX_BYTES // 2**20, "MiB"),
        (lambda budget: budget.add_text(b"[{,," * 250), MAX_VALUES // 1000, "values"),
        (lambda budget: budget.add_page(1000), MAX_OBJECTS // 1000, "objects"),
        (lambda budget: budget.add_page(0), MAX_PAGES, "pages"),
    ],
)
def test_all_answers_count_for_each_limit(add: Callable[[AnswerBudget], None], times: int, unit: str) -> None:
    budget = AnswerBudget()
    for _ in range(times):
        add(budget)
    with pytest.raises(ValueError, match=f"larger than the limit of .* {unit}"):
        add(budget)


async def test_a_server_with_an_untrusted_certificate_gets_no_token(platform: Platform) -> None:
    reason = await refusal(platform.source(ca="other.pem"))
    assert "its certificate is not trusted: " in reason
    assert reason.endswith(". Set [files] platform_ca to the CA that issued it")
    assert "has no certificate in PEM format" in await refusal(platform.source(ca="token"))
    assert "No such file" in await refusal(platform.source(ca="none.pem"))
    assert not platform.requests


@pytest.mark.parametrize(
    ("url", "why"),
    [
        ("https://no.such.invalid/api/v1", "the name no.such.invalid does not resolve"),
        ("https://127.0.0.1:1/api/v1", "cannot connect: Connection refused"),
    ],
)
async def test_an_unreachable_server_is_reported(platform: Platform, url: str, why: str) -> None:
    assert f"cannot read the platform's images: {url}/images: {why}. Run: " in await refusal(platform.source(url=url))


async def test_a_refused_token_is_reported_with_the_command(platform: Platform) -> None:
    key = jwt.Key.load("k" * 32, "HS256")
    command = f". Run: cw-adminctl token --lifespan 365d > {platform.token}"
    platform.token.write_text(jwt.encode({"exp": platform.clock.now() - timedelta(days=3)}, key))
    assert (await refusal(platform.source())).endswith(f"/images: the token expired 3 days ago{command}")
    platform.token.write_text(jwt.encode({"exp": platform.clock.now() + timedelta(days=3)}, key))
    reason = await refusal(platform.source())
    assert reason.endswith(f"the platform does not accept the token: HTTP status 401 (Invalid token){command}")


@pytest.mark.parametrize(
    ("content", "why"),
    [(None, "No such file"), ("", "it is empty"), ("a b", "it has no token")],
)
async def test_an_unreadable_token_is_reported_with_the_command(
    platform: Platform, content: str | None, why: str
) -> None:
    platform.token.unlink()
    if content is not None:
        platform.token.write_text(content)
    reason = await refusal(platform.source())
    assert why in reason
    assert reason.endswith(f"run: chgrp clusterware-agent {platform.token} && chmod 0640 {platform.token}")


async def test_an_empty_kind_must_be_confirmed_until_it_has_a_file_again(
    platform: Platform,
) -> None:
    source = platform.source()
    platform.objects |= {"repos": {}, "images": {IMAGE: {"name": "no file yet"}}}
    reason = await refusal(source)
    assert "none of its images (1) and none of its repos (0) refers to a file. If that is right, run: " in reason
    assert reason.endswith("cw-headctl files accept-empty images && cw-headctl files accept-empty repos")

    with pytest.raises(Conflict, match="the platform has bootconfigs that refer to files"):
        await source.accept_empty(Kind.BOOTCONFIG)
    await source.accept_empty(Kind.REPO)
    assert "repos" not in await refusal(source)
    await source.accept_empty(Kind.IMAGE)
    assert "kernel" in await platform.source().list_references()  # also after a restart

    platform.objects = everything()
    assert "iso" in await source.list_references()
    platform.objects["repos"] = {}
    assert "none of its repos (0)" in await refusal(source)


async def test_a_confirmation_is_for_one_platform(platform: Platform) -> None:
    platform.objects["repos"] = {}
    await platform.source().accept_empty(Kind.REPO)
    assert "kernel" in await platform.source().list_references()
    assert "none of its repos (0)" in await refusal(platform.source(url=f"{platform.url}/"))


async def test_a_released_file_is_referenced_for_min_age(platform: Platform) -> None:
    assert "image" in await platform.source().list_references()
    platform.objects["images"] = image(1)
    platform.clock.move(10**6)
    source = platform.source()
    assert "image" not in await source.list_references()
    assert "image" in await source.list_released()
    platform.clock.move(3599)
    await platform.source().list_references()
    assert "image" in await platform.source().list_released()
    platform.clock.move(1)
    await source.list_references()
    assert "image" not in await source.list_released()


async def test_an_unconfirmed_empty_kind_releases_no_name(platform: Platform) -> None:
    source = platform.source()
    assert "image" in await source.list_references()
    platform.objects["images"] = {}
    await refusal(source)
    platform.clock.move(10**6)
    await refusal(source)
    await source.accept_empty(Kind.IMAGE)
    await source.list_references()
    assert "image" in await source.list_released()


@pytest.mark.parametrize("content", ["{", '{"names": 1}'])
async def test_a_damaged_state_file_is_an_error(platform: Platform, content: str) -> None:
    path = platform.directory / STATE_FILE
    path.write_text(content)
    reason = await refusal(platform.source())
    assert f"cannot read {path}: " in reason
    assert reason.endswith(f"replaced in the last 1h, run: rm {path}")


async def test_without_a_platform_there_are_no_objects(platform: Platform) -> None:
    source = platform.source(url="")
    assert (await source.list_references(), await source.list_objects()) == (set(), ())
