"""A firmware image, and the requests that stage it."""

from hashlib import sha256

IMAGE = bytes(range(251)) * 400 + b"kube32-version:v2.0\0"
DIGEST = sha256(IMAGE).hexdigest()
FIRMWARE = "/apis/kube32.io/v1/firmware"


async def upload(api, data=IMAGE, offset=0, size=None, digest=DIGEST, **headers):
    path = f"{FIRMWARE}/image?offset={offset}&size={size or len(IMAGE)}&sha256={digest}"
    return await api("PUT", path, data, Content_Type="application/octet-stream", **headers)


async def staged(api):
    return (await api("GET", FIRMWARE)).json()["status"]
