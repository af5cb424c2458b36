"""Lets a request go on while its command waits for another region."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

Result = TypeVar("Result")

THREADS_MAX = 64
_THREAD_NAME = "sojourn-session"


def start(work: Callable[[], Result]) -> Future[Result]:
    """Runs `work` in a new thread, or in this one if there are too many. A pool's threads would not survive a fork."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)

    if sum(thread.name == _THREAD_NAME for thread in threading.enumerate()) < THREADS_MAX:
        threading.Thread(target=run, name=_THREAD_NAME, daemon=True).start()
    else:
        run()
    return future
