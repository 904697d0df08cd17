"""Set-ups of certificates, and whether etcd accepts them. Each function returns a CA file and the certificate that the
other side shows. `tests/programs/test_etcd_certificates.py` asks etcd itself."""

from __future__ import annotations

from cryptography import x509

from tests.support.certificates import Authority, key_usage

END = b"-----END CERTIFICATE-----\n"


def _alone(issued):
    issued.cert_file.write_bytes(issued.cert_file.read_bytes().partition(END)[0] + END)
    return issued


def _between(root, name="between", **options):
    return Authority(root.folder, name, parent=root, **options)


def intermediate_only(root):
    between = _between(root)
    return between.path, _alone(between.issue("other"))


def intermediate_only_and_sent_again(root):
    between = _between(root)
    return between.path, between.issue("other")


def upper_of_two_intermediates(root):
    upper = _between(root)
    return upper.path, _between(upper, "lower").issue("other")


def own_certificate(root):
    issued = root.issue("other")
    return issued.cert_file, issued


def text_around_the_block(root):
    root.path.write_bytes(b"Bag Attributes\n    friendlyName: ca\n" + root.pem + b"\n# end")
    return root.path, root.issue("other")


def sibling_of_the_intermediate(root):
    return _between(root).path, _between(root, "sibling").issue("other")


def root_above_the_intermediate(root):
    return _between(root).path, root.issue("other")


def expired_intermediate(root):
    between = _between(root, days=-1 / 48)
    return between.path, between.issue("other")


def sibling_of_a_trusted_certificate(root):
    return root.issue("trusted").cert_file, root.issue("other")


def expired_own_certificate(root):
    issued = root.expired("other")
    return issued.cert_file, issued


def own_certificate_for_another_purpose(root):
    issued = root.issue("other", usages=(x509.ExtendedKeyUsageOID.CODE_SIGNING,))
    return issued.cert_file, issued


def issued_by_a_trusted_certificate(root, *extensions):
    trusted = root.issue("trusted", extensions=extensions)
    return trusted.cert_file, root.misused(trusted).issue("other")


def issued_by_a_certificate_that_says_it_is_no_authority(root):
    return issued_by_a_trusted_certificate(root, x509.BasicConstraints(False, None), key_usage("key_cert_sign"))


def issued_by_a_certificate_with_only_the_key_usage(root):
    return issued_by_a_trusted_certificate(root, key_usage("key_cert_sign"))


def authority_commented_out(root):
    other = Authority(root.folder, "unrelated")
    other.path.write_bytes(other.pem + b"# " + root.pem)
    return other.path, root.issue("other")


ACCEPTED = (
    intermediate_only,
    intermediate_only_and_sent_again,
    upper_of_two_intermediates,
    own_certificate,
    text_around_the_block,
)
REFUSED = (
    sibling_of_the_intermediate,
    root_above_the_intermediate,
    expired_intermediate,
    sibling_of_a_trusted_certificate,
    expired_own_certificate,
    own_certificate_for_another_purpose,
    issued_by_a_trusted_certificate,
    issued_by_a_certificate_that_says_it_is_no_authority,
    issued_by_a_certificate_with_only_the_key_usage,
    authority_commented_out,
)
