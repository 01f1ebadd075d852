"""Which certificates in the heads' records TLS may trust, and how a CA is added or removed."""

from inspect import signature

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from agent.tls.ca_certificates import prepend_cas, remove_cas, select_trusted_cas
from tests.support.fakes.cluster_members import OTHER, PEER
from tests.support.keys.pki import around_now, authority


@pytest.mark.parametrize(
    ("is_ca", "may_sign", "is_trusted"),
    [
        (True, True, True),
        (True, None, True),
        (True, False, False),
        (False, True, False),
        (False, None, False),
        (None, True, False),
    ],
)
def test_only_a_ca_that_may_sign_certificates_is_trusted(is_ca, may_sign, is_trusted):
    """With None, the certificate lacks that extension."""
    holder = authority()
    name = holder.certificate.subject
    builder = x509.CertificateBuilder(name, name, holder.key.public_key(), 1, *around_now())
    if is_ca is not None:
        builder = builder.add_extension(x509.BasicConstraints(is_ca, None), critical=True)
    if may_sign is not None:
        usage = x509.KeyUsage(**dict.fromkeys(signature(x509.KeyUsage).parameters, False) | {"key_cert_sign": may_sign})
        builder = builder.add_extension(usage, critical=True)
    pem = builder.sign(holder.key, SHA256()).public_bytes(Encoding.PEM).decode()
    assert bool(select_trusted_cas([(PEER, pem)])) == is_trusted


@pytest.mark.parametrize("name", [f"clusterware {PEER}", f"ClusterWare  {PEER}"])
def test_a_ca_with_the_name_of_another_heads_ca_is_not_trusted(name: str) -> None:
    own = authority(f"clusterware {PEER}").pem
    assert select_trusted_cas([(PEER, own), (OTHER, authority(name).pem)]) == {own}


def test_adding_and_removing_a_ca_leaves_the_other_text_unchanged() -> None:
    old = authority()
    new = authority()
    site = "# The site's CA\n" + authority().pem.replace("\n", "\r\n")

    both = prepend_cas(old.pem + site, [new.certificate])

    assert both == new.pem + old.pem + site
    assert prepend_cas(both, [new.certificate]) == both
    assert remove_cas(both, [old.certificate]) == new.pem + site
