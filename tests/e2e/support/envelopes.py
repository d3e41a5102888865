"""An independent implementation of docs/formats/encryption.md, and a search of a node's files for plaintext."""

import base64
import hashlib
import json
import re
import struct

import zstandard
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

DEFAULT_TENANT = "00000000-0000-0000-0000-000000000001"
ENVELOPE = re.compile(rb'\{"keyId":"[0-9a-f]{8}","data":"[A-Za-z0-9+/=]*"\}')
ZSTD_MAGIC = re.compile(re.escape(zstandard.FRAME_HEADER))


def derive(key, label):
    return hashlib.blake2b(label, key=bytes.fromhex(key), digest_size=32).digest()


def key_id(key):
    return derive(key, b"queen key id")[:4].hex()


def hchacha20(key, nonce):
    """Words 0-3 and 12-15 of a ChaCha20 block, without the final addition of the input."""
    block = struct.unpack("<16I", Cipher(algorithms.ChaCha20(key, nonce), None).encryptor().update(bytes(64)))
    initial = struct.unpack("<8I", b"expand 32-byte k" + nonce)
    return struct.pack("<8I", *((word - start) % 2**32 for word, start in zip(block[:4] + block[12:], initial)))


def decrypt(text, key, tenant=DEFAULT_TENANT):
    """Returns the payload of an envelope. Raises if the key or the tenant is wrong."""
    envelope = json.loads(text)
    assert envelope["keyId"] == key_id(key)
    data = base64.b64decode(envelope["data"], validate=True)
    cipher = ChaCha20Poly1305(hchacha20(derive(key, b"queen envelope key"), data[:16]))
    return cipher.decrypt(bytes(4) + data[16:24], data[24:], b"p" + tenant.encode())


def contents(directory):
    """Yields (path, bytes) for every file, and again for every zstd frame inside it."""
    for path in sorted(directory.rglob("*")):
        if not path.is_file():
            continue
        held = path.read_bytes()
        yield path, held
        for magic in ZSTD_MAGIC.finditer(held):
            try:
                yield path, zstandard.ZstdDecompressor().decompressobj().decompress(memoryview(held)[magic.start() :])
            except zstandard.ZstdError:
                continue  # the four bytes occurred by chance


def files_with(broker, needle):
    """Returns the files of a stopped node, its log included, that contain the text `needle`."""
    files = [*contents(broker.directory), (broker.log_path, broker.log_path.read_bytes())]
    return sorted({str(path) for path, held in files if needle.encode() in held})


def stored_envelopes(broker):
    """Returns the envelopes in the queue logs of a stopped node, in order and without repetitions."""
    found = (
        text for path, held in contents(broker.directory) if path.suffix == ".qlog" for text in ENVELOPE.findall(held)
    )
    return list(dict.fromkeys(found))
