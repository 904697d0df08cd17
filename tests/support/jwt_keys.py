"""Keys for `--auth-token=jwt`."""

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

CURVES = {"ES256": ec.SECP256R1(), "ES384": ec.SECP384R1(), "ES512": ec.SECP521R1()}


def write_keys(directory, method):
    """Returns the paths of the private and the public key. For HMAC, the first file is the secret."""
    if method in CURVES:
        key = ec.generate_private_key(CURVES[method])
    else:
        key = ed25519.Ed25519PrivateKey.generate() if method == "EdDSA" else rsa.generate_private_key(65537, 2048)
    private, public = directory / "jwt-key.pem", directory / "jwt.pem"
    private.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    public.write_bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    return private, public
