"""Prints the SHA-256, size and key of the data objects and window manifests in the bucket of scripts/demo."""

import hashlib
import os

import s3_server


def main() -> None:
    bucket = os.environ["QUEEN_S3_BUCKET"]
    s3 = s3_server.client("s3", *(os.environ[f"QUEEN_S3_{name}"] for name in ("ENDPOINT", "ACCESS_KEY", "SECRET_KEY")))
    for item in s3.list_objects_v2(Bucket=bucket).get("Contents", []):
        if "/iceberg/" not in item["Key"]:
            body = s3.get_object(Bucket=bucket, Key=item["Key"])["Body"].read()
            print(hashlib.sha256(body).hexdigest(), len(body), item["Key"])


if __name__ == "__main__":
    main()
