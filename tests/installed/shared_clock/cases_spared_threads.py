"""Test what happens to the threads that the stop of a function has spared.

Most cases share their queue between three tests in a row, as the module of a program does.
"""

import logging
import queue
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache
from logging.handlers import QueueListener
from multiprocessing.pool import ThreadPool
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from kube32_sim.testing import Kube32

three_tests = pytest.mark.parametrize("number", [1, 2, 3])
both_queues = pytest.mark.parametrize("queue_class", [queue.Queue, queue.SimpleQueue])


@cache
def get_shared(create: type, *_: object):
    """Return the same object to all tests that pass the same arguments."""
    return create()


def start_threads(target, *args: object, count: int = 1) -> list[threading.Thread]:
    threads = [threading.Thread(target=target, args=args, daemon=True) for _ in range(count)]
    for thread in threads:
        thread.start()
    return threads


def run_workers(target, *args: object, count: int = 1) -> None:
    start_threads(target, *args, count=count)
    time.sleep(100_000)


def take_items(work, taken: list) -> None:
    while (item := work.get()) is not None:
        taken.append(item)


@three_tests
@both_queues
@pytest.mark.parametrize("count", [1, 4])
@pytest.mark.parametrize("swallowed", [(), (Exception,), (BaseException,)], ids=["none", "most", "all"])
def test_each_tests_workers_get_its_items(kube32: Kube32, queue_class, count: int, swallowed, number: int) -> None:
    work = get_shared(queue_class, count, swallowed)
    taken = []

    def worker() -> None:
        while True:
            with suppress(*swallowed):
                taken.append(work.get())

    kube32.start(lambda: run_workers(worker, count=count))
    for item in range(5):
        work.put(item)
        kube32.advance(1)
    assert taken == [0, 1, 2, 3, 4]


def test_event_wakes_only_the_latest_worker(kube32: Kube32) -> None:
    event = threading.Event()
    woken = []

    def worker(name: str) -> None:
        event.wait()
        woken.append(name)

    kube32.start(run_workers, worker, "old").stop()
    kube32.start(run_workers, worker, "new")
    event.set()
    kube32.advance(1)
    assert woken == ["new"]


@both_queues
def test_old_worker_finishes_its_item_and_takes_no_other(kube32: Kube32, queue_class) -> None:
    work = queue_class()
    finish = threading.Event()
    taken = defaultdict(list)

    def worker(name: str) -> None:
        while True:
            item = work.get()
            finish.wait() if name == "old" else time.sleep(10)
            taken[name].append(item)

    kube32.start(run_workers, worker, "old").stop()
    work.put("early")
    kube32.advance(1)
    kube32.start(run_workers, worker, "new")
    work.put("first")
    work.put("second")
    finish.set()
    kube32.advance(100)
    assert taken == {"old": ["early"], "new": ["first", "second"]}


def test_worker_is_replaced_if_the_later_program_starts_before_its_stop(kube32: Kube32) -> None:
    work, taken = queue.Queue(), []
    old = kube32.start(run_workers, take_items, work, [])
    kube32.start(take_items, work, taken)
    old.stop()
    work.put("item")
    kube32.advance(1)
    assert taken == ["item"]


def test_replaced_worker_counts_as_ended(kube32: Kube32) -> None:
    work, threads = queue.Queue(), []
    kube32.start(lambda: threads.extend(start_threads(take_items, work, []))).stop()
    kube32.start(run_workers, take_items, work, [])
    threads[0].join(1000)
    assert not threads[0].is_alive()


@three_tests
def test_correct_pool_at_module_level_keeps_its_idle_threads(kube32: Kube32, number: int) -> None:
    pool = get_shared(ThreadPoolExecutor, "idle")
    barrier = threading.Barrier(number)  # Each test needs the earlier threads, and one more.
    results = []
    kube32.start(lambda: results.extend(pool.map(barrier.wait, [100] * number)))
    kube32.advance(1000)
    assert len(results) == number


@pytest.mark.skipif(sys.platform == "win32", reason="the pool waits on a pipe there, which holds the clock")
@three_tests
def test_correct_pool_of_multiprocessing_keeps_its_threads(kube32: Kube32, number: int) -> None:
    results = []
    kube32.start(lambda: results.extend(get_shared(ThreadPool).map(abs, [-1, -2])) or time.sleep(1000))
    kube32.advance(100)
    assert results == [1, 2]


@three_tests
@both_queues
@pytest.mark.parametrize("starts", ["once", "each time"])
def test_correct_log_listener_gets_the_records(kube32: Kube32, queue_class, starts: str, number: int) -> None:
    records = get_shared(queue_class, "records", starts)
    handled = get_shared(list, queue_class, starts)

    def run() -> None:
        if number == 1 or starts == "each time":
            QueueListener(records, SimpleNamespace(handle=handled.append)).start()
        time.sleep(10)
        records.put(logging.makeLogRecord({"msg": number}))

    kube32.start(run)
    kube32.advance(100)
    assert handled[-1].msg == number


@three_tests
def test_correct_worker_that_starts_once_serves_all_tests(kube32: Kube32, number: int) -> None:
    work, taken = get_shared(queue.Queue, "once"), get_shared(list, "once")

    def run() -> None:
        if number == 1:
            start_threads(take_items, work, taken)
        start_threads(take_items, queue.Queue(), [])  # The same function on another queue replaces nothing.
        work.put(number)
        time.sleep(1000)

    kube32.start(run)
    kube32.advance(100)
    assert taken[-1] == number


def test_correct_helper_is_not_replaced_by_another_function_on_its_event(kube32: Kube32) -> None:
    event = threading.Event()
    woken = set()
    kube32.start(run_workers, lambda: event.wait() and woken.add("helper")).stop()
    kube32.start(run_workers, lambda: event.wait() and woken.add("worker"))
    event.set()
    kube32.advance(1)
    assert woken == {"helper", "worker"}


def test_correct_helper_is_not_replaced_on_a_plain_condition(kube32: Kube32) -> None:
    condition = threading.Condition()
    messages, taken = set(), set()

    def take(message: str) -> None:
        with condition:
            condition.wait_for(lambda: message in messages)
        taken.add(message)

    kube32.start(run_workers, take, "request").stop()
    kube32.start(run_workers, take, "reply")
    with condition:
        messages.update(["request", "reply"])
        condition.notify_all()
    kube32.advance(1)
    assert taken == {"request", "reply"}


@pytest.fixture
def dismissed_workers(queue_class) -> Iterator[SimpleNamespace]:
    """Send each worker a sentinel at the end. A test that lists this before `kube32` has closed its cluster by then."""
    state = SimpleNamespace(work=get_shared(queue_class, "sentinel"), threads=[], ended=[])
    yield state
    for _ in state.threads:
        state.work.put(None)
    for thread in state.threads:
        thread.join(60)
    assert len(state.ended) == len(state.threads)


@three_tests
@both_queues
def test_correct_workers_of_two_programs_get_their_sentinels(kube32: Kube32, dismissed_workers, number: int) -> None:
    taken = []

    def worker() -> None:
        take_items(dismissed_workers.work, taken)
        dismissed_workers.ended.append(1)

    for _ in range(2):
        kube32.start(lambda: dismissed_workers.threads.extend(start_threads(worker)) or time.sleep(1000))
    dismissed_workers.work.put(number)
    kube32.advance(1)
    assert taken == [number]


@three_tests
@both_queues
@pytest.mark.filterwarnings("error::kube32_sim.testing.ApiWarning")
def test_correct_worker_may_raise_once_its_cluster_has_closed(dismissed_workers, kube32: Kube32, number: int) -> None:
    def worker(url: str) -> None:
        take_items(dismissed_workers.work, [])
        dismissed_workers.ended.append(1)
        urlopen(url)

    kube32.start(lambda: dismissed_workers.threads.extend(start_threads(worker, kube32.url)))
