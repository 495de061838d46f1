"""Test how pip's settings are read, and passed on to uv."""

import pytest

from tools.installer import build_uv_variables, parse_pip_settings


@pytest.mark.parametrize(
    ("listing", "expected"),
    [
        ("global.index-url='http://global'", "http://global"),
        ("install.index-url='http://install'\nglobal.index-url='http://global'", "http://install"),
        (":env:.index-url='http://variable'\ninstall.index-url='http://install'", "http://variable"),
        (":env:.index-url=''\nglobal.index-url='http://global'", "http://global"),
        ("global.index-url='http://global'\ndownload.index-url='http://download'", "http://global"),
        ("global.index-url='http://same'\nglobal.index-url='http://same'", "http://same"),
        ("global.index-url='http://a'\nglobal.index-url='http://b'\ninstall.index-url='http://c'", "http://c"),
        ('WARNING: noise\nglobal.index-url="http://o\'brien@host"', "http://o'brien@host"),
    ],
)
def test_setting_has_the_value_that_pip_install_would_use(listing: str, expected: str) -> None:
    assert parse_pip_settings(listing) == {"index-url": expected}


def test_setting_that_two_files_disagree_on_is_not_guessed() -> None:
    with pytest.raises(ValueError, match="several files set index-url"):
        parse_pip_settings("global.index-url='http://a'\nglobal.index-url='http://b'")


def test_settings_that_uv_does_not_need_may_disagree() -> None:
    assert parse_pip_settings("global.progress-bar='on'\nglobal.progress-bar='off'") == {}


@pytest.mark.parametrize(
    ("line", "variable", "value"),
    [
        (r"global.extra-index-url='\nhttp://a\nhttp://b'", "UV_EXTRA_INDEX_URL", "http://a http://b"),
        (r"global.find-links='\n/a\n/b'", "UV_FIND_LINKS", "/a,/b"),
        (r"global.trusted-host='a\nb:8443'", "UV_INSECURE_HOST", "a b:8443"),
        ("global.client-cert='/me.pem'", "SSL_CLIENT_CERT", "/me.pem"),
        (":env:.default-timeout='90.5'", "UV_HTTP_TIMEOUT", "91"),
    ],
)
def test_setting_is_passed_on_in_the_format_of_uv(line: str, variable: str, value: str) -> None:
    assert build_uv_variables(parse_pip_settings(line))[variable] == value
