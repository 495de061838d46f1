"""Parse the JSON that kube32's kubelet uploads, which is not in the format of API objects."""

from typing import Any

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain


class UploadReader:
    """Reader that checks the types of the fields of an uploaded JSON object.

    An invalid value, or a missing field that has no default, raises a 400 ApiError that names the field.
    """

    def __init__(self, value: Any, source: str, path: str = "") -> None:
        self._source = source
        self._prefix = f"{path}." if path else ""
        if not isinstance(value, dict):
            raise errors.bad_request(": ".join(filter(None, (source, path, "must be a JSON object"))))
        self.fields: dict[str, Any] = value

    @classmethod
    def parse(cls, data: bytes, source: str) -> UploadReader:
        """Parse a document. Invalid UTF-8 is replaced, because a board sends its pods' output unchecked."""
        try:
            return cls(orjson.loads(data.decode(errors="replace")), source)
        except orjson.JSONDecodeError as error:
            raise errors.bad_request(f"{source}: invalid JSON: {error.msg}") from None

    def build_field_error(self, field: str, reason: str) -> errors.ApiError:
        missing = "" if field in self.fields else "is required and "
        return errors.bad_request(f'{self._source}: field "{self._prefix}{field}" {missing}{reason}')

    def read_integer(self, field: str, default: int | None = None, maximum: int = 2**63 - 1) -> int:
        value = self.fields.get(field, default)
        if type(value) is not int or not 0 <= value <= maximum:
            raise self.build_field_error(field, f"must be an integer between 0 and {maximum}")
        return value

    def read_string(self, field: str, default: str | None = None) -> str:
        value = self.fields.get(field, default)
        if not isinstance(value, str):
            raise self.build_field_error(field, "must be a string")
        return value

    def read_name(self, field: str, default: str | None = None) -> str:
        value = self.read_string(field, default)
        if validate_dns1123_subdomain(value):
            raise self.build_field_error(field, "must be a lowercase RFC 1123 subdomain")
        return value

    def read_object(self, field: str) -> UploadReader:
        return UploadReader(self.fields.get(field, {}), self._source, self._prefix + field)

    def read_objects(self, field: str, maximum: int | None = None) -> list[UploadReader]:
        items = self.fields.get(field, [])
        if not isinstance(items, list):
            raise self.build_field_error(field, "must be an array")
        if maximum is not None and len(items) > maximum:
            raise self.build_field_error(field, f"must have at most {maximum} items")
        return [UploadReader(item, self._source, f"{self._prefix}{field}[{index}]") for index, item in enumerate(items)]
