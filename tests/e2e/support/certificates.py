"""Issues certificates for the tests of TLS."""

import dataclasses
import datetime
import ipaddress
import pathlib
import ssl

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

PEM = serialization.Encoding.PEM


@dataclasses.dataclass
class Pair:
    """The files of a server certificate and its key."""

    cert: pathlib.Path
    key: pathlib.Path
    serial: int
    ca_file: pathlib.Path

    @property
    def env(self) -> dict[str, str]:
        return {"QUEEN_TLS_CERT": str(self.cert), "QUEEN_TLS_KEY": str(self.key)}


class Authority:
    """A certificate authority that keeps its files in `directory`."""

    NAME = x509.Name.from_rfc4514_string("CN=Queen test CA")

    def __init__(self, directory: pathlib.Path):
        self.directory = pathlib.Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        self.key = ec.generate_private_key(ec.SECP256R1())
        usage = x509.KeyUsage(
            digital_signature=True,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            key_cert_sign=True,
            crl_sign=True,
            encipher_only=False,
            decipher_only=False,
        )
        certificate = self.sign(self.NAME, self.key, [x509.BasicConstraints(ca=True, path_length=None), usage])
        self.ca_file = self.directory / "ca.crt"
        self.ca_file.write_bytes(certificate.public_bytes(PEM))

    def issue(self, name: str = "server") -> Pair:
        """Writes `<name>/tls.crt` and `<name>/tls.key`, valid for localhost and 127.0.0.1."""
        key = ec.generate_private_key(ec.SECP256R1())
        hosts = x509.SubjectAlternativeName(
            [x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
        )
        certificate = self.sign(x509.Name.from_rfc4514_string(f"CN={name}"), key, [hosts])
        directory = self.directory / name
        directory.mkdir(exist_ok=True)
        pair = Pair(directory / "tls.crt", directory / "tls.key", certificate.serial_number, self.ca_file)
        pair.cert.write_bytes(certificate.public_bytes(PEM))
        pair.key.write_bytes(key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        return pair

    def client_context(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self.ca_file)

    def sign(self, subject: x509.Name, key, extensions: list) -> x509.Certificate:
        now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
        builder = x509.CertificateBuilder(
            self.NAME, subject, key.public_key(), x509.random_serial_number(), now - day, now + day
        )
        identifiers = [
            x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()),
        ]
        for extension in extensions + identifiers:
            builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
        return builder.sign(self.key, hashes.SHA256())
