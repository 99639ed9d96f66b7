"""The cookies of a proxy or a load balancer. Servers set none, so this is imported on demand."""

from http.client import HTTPResponse
from http.cookiejar import CookieJar
from urllib.request import Request

from kotoba_client.messages import Message

__all__ = ["Cookies"]


class Cookies:
    """The cookie jar of one transport. Threads may share it."""

    def __init__(self) -> None:
        self._jar = CookieJar()

    def store(self, message: Message, response: HTTPResponse) -> None:
        self._jar.extract_cookies(response, Request(message.url + message.path))

    def added_to(self, message: Message) -> Message:
        self._jar.add_cookie_header(request := Request(message.url + message.path))
        return message._replace(headers={**message.headers, **request.unredirected_hdrs})
