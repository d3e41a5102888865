"""Writes an image with one layer as a file that `docker load` and `podman load` read. Needs no
container engine and no root.

The format is https://github.com/opencontainers/image-spec/blob/v1.1.0/image-layout.md, with Docker's
manifest.json beside it."""

import gzip
import hashlib
import io
import json
import pathlib
import tarfile

MEDIA_TYPE = "application/vnd.oci.image."


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def path_of(descriptor: dict) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def encode(document) -> bytes:
    return json.dumps(document).encode()


def write(target: pathlib.Path, tag: str, architecture: str, layer: bytes, parameters: dict, created: str) -> None:
    """`tag` is NAME:VERSION, `layer` a gzipped tar of the root, and `parameters` the `config` of the
    image's configuration."""
    platform = {"architecture": architecture, "os": "linux"}
    files = {"oci-layout": encode({"imageLayoutVersion": "1.0.0"})}

    def add_blob(kind: str, content: bytes) -> dict:
        descriptor = {"mediaType": MEDIA_TYPE + kind, "digest": digest_of(content), "size": len(content)}
        files[path_of(descriptor)] = content
        return descriptor

    root = add_blob("layer.v1.tar+gzip", layer)
    config = add_blob(
        "config.v1+json",
        encode(
            {
                **platform,
                "created": created,
                "config": parameters,
                "history": [{"created": created}],
                "rootfs": {"type": "layers", "diff_ids": [digest_of(gzip.decompress(layer))]},
            }
        ),
    )
    manifest = add_blob(
        "manifest.v1+json",
        encode({"schemaVersion": 2, "mediaType": MEDIA_TYPE + "manifest.v1+json", "config": config, "layers": [root]}),
    )

    # Docker and Kubernetes expand a bare name in this way.
    names = dict.fromkeys(("io.containerd.image.name", "org.opencontainers.image.ref.name"), f"docker.io/library/{tag}")
    files["index.json"] = encode(
        {
            "schemaVersion": 2,
            "mediaType": MEDIA_TYPE + "index.v1+json",
            "manifests": [{**manifest, "platform": platform, "annotations": names}],
        }
    )
    files["manifest.json"] = encode([{"Config": path_of(config), "RepoTags": [tag], "Layers": [path_of(root)]}])

    with tarfile.open(target, "w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
