"""Run headless Chromium with Selenium. The browser and chromedriver must be on PATH."""

import os
import shutil
from typing import Any

from selenium.webdriver import ActionChains, Chrome, ChromeOptions, ChromeService
from selenium.webdriver.common.by import By
from selenium.webdriver.common.options import BaseOptions

from tests.support.waiting import until

BROWSERS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
"""The headless shell has the same engine, and takes half the CPU time because it draws no tabs or toolbars."""
FLAGS = (
    "--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--hide-scrollbars", "--lang=en",
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-extensions",
    "--remote-debugging-pipe",  # With a port, the headless shell would outlive the script that chromedriver kills.
)  # fmt: skip
SCRIPT_TIMEOUT_MS = 120_000


class Browser(Chrome):
    """Selenium's Chrome driver with shortcuts for the dashboard tests."""

    def run(self, script: str, *arguments: Any) -> Any:
        """Run a JavaScript function body, which may use `await`, and return its result."""
        return self.execute_script(f"return (async () => {{ {script}\n}})()", *arguments)

    def wait(self, expression: str, description: str = "") -> Any:
        """Wait until a JavaScript expression is truthy."""
        return until(lambda: self.run(f"return {expression}"), description or expression)

    def text(self, selector: str) -> str:
        """Return the text of the first matching element, or "" if there is none."""
        return next(iter(self.texts(selector)), "")

    def texts(self, selector: str) -> list[str]:
        """Return the texts of all matching elements, read in one script so that a redraw cannot interfere."""
        return list(self.run("return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText)", selector))

    def click(self, selector: str) -> None:
        self.find_element(By.CSS_SELECTOR, selector).click()

    def type(self, selector: str, text: str) -> None:
        """Replace the content of an input field."""
        element = self.find_element(By.CSS_SELECTOR, selector)
        element.clear()
        element.send_keys(text)

    def press(self, *keys: str) -> None:
        """Press a key combination."""
        actions = ActionChains(self)
        for key in keys:
            actions.key_down(key)
        for key in reversed(keys):
            actions.key_up(key)
        actions.perform()

    def focused(self) -> str:
        """Return the accessible name of the focused element."""
        return self.switch_to.active_element.accessible_name.strip()

    def emulate(self, **features: str) -> None:
        """Override media features, such as `prefers_color_scheme="dark"`. Without arguments, reset them."""
        named = [{"name": name.replace("_", "-"), "value": value} for name, value in features.items()]
        self.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": named})

    def drain_console(self) -> list[str]:
        """Return the console messages since the last call, except those about failed requests."""
        messages = [entry["message"] for entry in self.get_log("browser")]
        return [text for text in messages if "Failed to load resource" not in text and "net::ERR_" not in text]


def start_browser(width: int = 1280, height: int = 900) -> Browser:
    """Start a browser with a temporary profile. Use the result as a context manager to stop it.

    Raises:
        RuntimeError: The browser or chromedriver is not on PATH.
    """
    binary = next(filter(None, map(shutil.which, BROWSERS)), None)
    driver = shutil.which("chromedriver")
    if binary is None or driver is None:
        raise RuntimeError(
            f"chromedriver and one of {', '.join(BROWSERS)} must be on PATH; "
            "on Debian, run `apt-get install chromium chromium-driver`"
        )
    options = ChromeOptions()
    options.binary_location = binary
    # Do not reach chromedriver through HTTP_PROXY. ChromeOptions deprecates this method in favor of a ClientConfig,
    # which Chrome does not accept.
    BaseOptions.ignore_local_proxy_environment_variables(options)
    options.timeouts = {"script": SCRIPT_TIMEOUT_MS}
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    for flag in (*FLAGS, f"--window-size={width},{height}"):
        options.add_argument(flag)
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")  # Chromium does not start as root with its sandbox enabled.
    # With an explicit driver path, Selenium does not run Selenium Manager, which downloads binaries.
    return Browser(options=options, service=ChromeService(executable_path=driver))
