"""Upload firmware for FirmwareRollouts."""

from hashlib import sha256

import aiohttp


async def stage_firmware(url: str, version: str) -> str:
    """Stage a minimal firmware image on the server at `url`, and return its digest."""
    image = f"kube32-version:{version}\0".encode()
    digest = sha256(image).hexdigest()
    path = f"/apis/kube32.io/v1/firmware/image?offset=0&size={len(image)}&sha256={digest}"
    async with aiohttp.request("PUT", url + path, data=image) as response:
        assert response.ok, await response.text()
    return digest
