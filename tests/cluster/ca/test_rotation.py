"""The rotation of a single head's CA, by a whole agent, also after a crash between its steps."""

import asyncio
import hashlib
import ssl
from functools import partial

import pytest

from agent.cluster.state.ca_files import CaFiles
from agent.tls.certificate_authority import make_ca
from tests.support.agents.local_head import LocalHead
from tests.support.waiting import eventually, wait_for


def sha256(pem):
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_the_new_ca_replaces_the_old_one_and_that_of_the_site_stays(tmp_path, is_interrupted):
    one = LocalHead(tmp_path)
    site = make_ca("site").certificate_pem
    async with one.running():
        old = (await one.data("GET", "/head/peerurl"))["ca_pem"]
        if is_interrupted:  # The record has the new CA, and the files are not switched yet.
            following = CaFiles(one.state, one.uid).make_next()
            await one.data("PATCH", f"/head/{one.uid}", {"ca_pem": following + old + site})
            new = sha256(following)
        else:
            await one.data("PATCH", f"/head/{one.uid}", {"ca_pem": old + site})
            new = (await one.data("POST", "/heads/ca/rotate"))["ca_sha256"]
        await wait_for(one.end.is_set)
    async with one.running():
        state = await eventually(partial(one.data, "GET", "/head/ca"), lambda state: state["former"] is None)
        assert (state["issuing"], state["next"], state["records"]) == (new, None, {one.uid: [new, sha256(site)]})
        assert await one.data("GET", "/heads/ca/rotate") is None
        trust = ssl.create_default_context(cadata=(await one.data("GET", "/head/peerurl"))["ca_pem"])
        trust.check_hostname = False
        _, writer = await asyncio.open_connection("127.0.0.1", one.port, ssl=trust)
        writer.close()
    assert new != sha256(old)
