"""Uploads and downloads, with a broker whose limits are 1 MiB for a task and 8 MiB for an upload."""

import asyncio
import io
import itertools
import random
import threading
import time

import pytest
from grpc import StatusCode
from waiting import TIMEOUT_S, state_of, until

from agenthub import HubError, LargePayloadError, TaskFailedError, Upload, task
from agenthub._connection import transfers

MIB = 1 << 20
DATA = random.Random(1).randbytes(MIB + 7)


def echo(task, job):
    return Upload(task.open(), task.content_type)


def read(message):
    with message.open() as reader:
        return reader.read()


def stored(hub, mailbox, payload):
    hub.publish(mailbox, payload, id="a").result(TIMEOUT_S)
    return hub.get_task(mailbox, "a", include_task=True).result(TIMEOUT_S).task


def failure_of(request):
    with pytest.raises(TaskFailedError) as raised:
        request.result(TIMEOUT_S)
    return raised.value.result


def failing_source():
    yield DATA
    raise OSError("the disk is gone")


def test_every_kind_of_source_makes_the_round_trip(hub, other, mailbox, tmp_path):
    other.work(mailbox, echo)
    (path := tmp_path / "data").write_bytes(DATA)
    for source in path, str(path), DATA, io.BytesIO(DATA), [DATA[:5], b"", bytearray(DATA[5:])]:
        result = hub.request(mailbox, Upload(source, "audio/wav")).result(TIMEOUT_S)
        assert (result.size, result.content_type, read(result)) == (len(DATA), "audio/wav", DATA)


def test_inline_and_empty_payloads_can_be_opened(hub, mailbox):
    hub.work(mailbox, lambda task, job: [task.size, read(task).decode()])
    results = [hub.request(mailbox, each).result(TIMEOUT_S).json() for each in ("abc", None, Upload(b""))]
    assert results == [[3, "abc"], [0, ""], [0, ""]]


def test_another_requester_gets_a_kept_upload(hub, other, mailbox):
    hub.work(mailbox, echo)
    for requester in hub, other:
        assert read(requester.request(mailbox, "abc", id="a", keep_result=True).result(TIMEOUT_S)) == b"abc"


def test_a_stream_takes_an_upload_and_ends_with_one(hub, mailbox):
    hub.work(mailbox, echo)
    *_, end = hub.stream(mailbox, Upload(DATA))
    assert read(end.result) == DATA


def test_transfers_leave_the_event_loop_free_for_their_async_sources(hub, mailbox):
    async def chunks(message):
        async with message.open() as reader:
            async for chunk in reader:
                yield chunk

    async def parent(task, job):
        return Upload(chunks(await job.request(f"{mailbox}-child", Upload(chunks(task)))))

    async def main():
        async with hub, asyncio.timeout(TIMEOUT_S):
            hub.work(mailbox, parent)
            hub.work(f"{mailbox}-child", echo)
            source = asyncio.StreamReader()
            request = hub.request(mailbox, Upload(source))
            source.feed_data(DATA)
            source.feed_eof()
            async with (await request).open() as reader:
                return await reader.aread()

    assert asyncio.run(main()) == DATA


def test_cancelling_a_request_ends_its_upload(hub, mailbox):
    started, cancelled, closed, sent = threading.Event(), threading.Event(), threading.Event(), []

    def source():
        started.set()
        cancelled.wait(TIMEOUT_S)
        try:
            for index in range(100):
                sent.append(index)
                yield b"x"
        finally:
            closed.set()

    async def begin():
        return hub.request(mailbox, Upload(source()), id="a")

    request = asyncio.run(begin())
    assert started.wait(TIMEOUT_S) and request.cancel()
    cancelled.set()
    assert closed.wait(TIMEOUT_S)
    assert (sent, state_of(hub, mailbox, "a")) == ([0], None)


def endless_source():
    while True:
        time.sleep(0.01)
        yield b"x"


@pytest.mark.parametrize("call", ["publish", "request", "stream"])
def test_cancel_stops_the_upload_of_its_task(hub, mailbox, call):
    async def main():
        sent = getattr(hub, call)(mailbox, Upload(endless_source()), id="a")
        assert await hub.cancel(mailbox, "a") == "cancelled"
        with pytest.raises(HubError, match="cancelled during its upload"):
            await (anext(aiter(sent)) if call == "stream" else sent)

    asyncio.run(main())
    assert state_of(hub, mailbox, "a") is None


def test_the_upload_of_an_abandoned_sub_task_does_not_delay_its_parent(hub, mailbox):
    async def parent(task, job):
        job.request("child", Upload(endless_source())).cancel()
        return "fallback"

    async def main():
        hub.work(mailbox, parent)
        return await asyncio.wait_for(hub.request(mailbox), TIMEOUT_S)

    assert asyncio.run(main()).text() == "fallback"


def test_a_generator_that_its_event_loop_has_closed_is_not_taken_for_complete():
    async def source():
        yield b"first"
        yield b"second"

    async def main():
        chunks = Upload(source()).reader().chunks()
        assert await asyncio.to_thread(next, chunks) == b"first"
        # The steps of `asyncio.run` when it shuts down.
        for other in asyncio.all_tasks() - {asyncio.current_task()}:
            other.cancel()
        await asyncio.get_running_loop().shutdown_asyncgens()
        with pytest.raises(RuntimeError, match="shut down"):
            await asyncio.to_thread(list, chunks)

    asyncio.run(main())


def test_a_generator_that_is_wrapped_twice_is_refused(hub, mailbox):
    source = (part for part in [b"a"])
    hub.publish(mailbox, Upload(source)).result(TIMEOUT_S)
    assert "read already" in str(hub.publish(mailbox, Upload(source)).exception(TIMEOUT_S))


def test_a_retry_finds_its_sub_tasks_by_the_content_of_their_uploads(hub, mailbox):
    duplicates = []

    def parent(task, job):
        for data in [b"a"] if job.attempt == 1 else [b"b", b"a"]:
            duplicates.append(job.publish(f"{mailbox}-child", Upload(data)).result(TIMEOUT_S).duplicate)
        if job.attempt == 1:
            raise OSError("once more")

    hub.work(mailbox, parent)
    hub.request(mailbox, backoff_s=0.001).result(TIMEOUT_S)
    assert duplicates == [False, False, True]


def test_a_failing_source_creates_no_task(hub, mailbox):
    for send in hub.publish, hub.request:
        with pytest.raises(OSError, match="the disk is gone"):
            send(mailbox, Upload(failing_source()), id="a").result(TIMEOUT_S)
    assert state_of(hub, mailbox, "a") is None


@pytest.mark.parametrize(
    ("handler", "attempts", "error"),
    [
        (lambda task, job: task.json(), 1, "`open()`"),
        (lambda task, job: DATA, 1, "`Upload`"),
        (lambda task, job: Upload(itertools.repeat(DATA)), 1, "limits.payloadBytes"),
        (lambda task, job: Upload(failing_source()), 2, "the disk is gone"),
        (lambda task, job: job.request("child", Upload(failing_source())).result(), 2, "the disk is gone"),
    ],
)
def test_a_handler_is_retried_only_if_that_can_help(hub, mailbox, handler, attempts, error):
    hub.work(mailbox, handler)
    result = failure_of(hub.request(mailbox, Upload(b"1"), max_attempts=2, backoff_s=0.001))
    assert error in result.error and result.attempts == attempts


def test_the_in_memory_accessors_of_an_upload_name_open(hub, mailbox):
    message = stored(hub, mailbox, Upload(b"1"))
    for access in lambda: message.payload, message.text, message.json:
        with pytest.raises(LargePayloadError, match=r"open\(\)"):
            access()


def test_misuse_is_refused_with_its_cause(hub, mailbox):
    used = Upload(iter([b"a"]))
    hub.publish(mailbox, used).result(TIMEOUT_S)
    for payload, error in (used, "read already"), (Upload(["a"]), "not str"), (DATA, "Upload"), (DATA * 20, "Upload"):
        assert error in str(hub.publish(mailbox, payload).exception(TIMEOUT_S))
    for payload in used, {"file": used}:
        with pytest.raises(TypeError, match="an Upload"):
            task(mailbox, payload)
    for source in io.StringIO(), {}, 5:
        with pytest.raises(TypeError, match="an Upload"):
            Upload(source)


def test_a_broker_without_uploads_is_named_as_the_cause(hub, mailbox):
    hub._link.wait_connected(TIMEOUT_S)
    hub._link.limits.payload_bytes = 0
    with pytest.raises(HubError, match="the broker accepts no uploads: raise limits.payloadBytes"):
        hub.publish(mailbox, Upload(DATA)).result(TIMEOUT_S)


def test_a_damaged_file_fails_its_task_permanently(hub, mailbox, data_dir):
    before = set(data_dir.rglob("uploads/*"))
    request = hub.request(mailbox, Upload(DATA))
    [blob] = set(data_dir.rglob("uploads/*")) - before
    with blob.open("r+b") as file:
        file.seek(MIB // 3)
        file.write(b"damage")
    hub.work(mailbox, echo)
    result = failure_of(request)
    assert "damaged" in result.error and result.attempts == 1


def test_a_wrong_checksum_withholds_the_last_bytes_from_every_read(hub, mailbox):
    message = stored(hub, mailbox, Upload(DATA))
    with message.open() as reader:
        reader.read(1)
        message.fields.payload_ref.sha256 = bytes(32)
        for _ in range(2):
            with pytest.raises(HubError, match="SHA-256") as raised:
                reader.read(len(DATA) - 1)
            assert raised.value.code == StatusCode.DATA_LOSS


def test_a_download_resumes_after_a_lost_connection(hub, mailbox):
    with stored(hub, mailbox, Upload(DATA * 7)).open() as reader:
        head = reader.read(MIB)
        hub._link.disconnect()
        assert head + reader.read() == DATA * 7


@pytest.mark.parametrize("seekable", [True, False])
def test_an_interrupted_upload_starts_again_only_if_its_source_can_seek(hub, mailbox, seekable):
    reads = itertools.count()

    class Source(io.BytesIO):
        def seekable(self):
            return seekable

        def read(self, size):
            if next(reads) == 2:
                hub._link.disconnect()
            return super().read(size)

    source = Source(DATA)
    source.seek(3)
    if seekable:
        assert read(stored(hub, mailbox, Upload(source))) == DATA[3:]
    else:
        with pytest.raises(HubError, match="can't be read again"):
            stored(hub, mailbox, Upload(source))


def test_a_result_that_finds_no_room_and_cannot_be_read_again_uses_no_attempt(hub, mailbox, monkeypatch):
    def refuse(*_):
        raise transfers.Interrupted(HubError("the log is full", StatusCode.RESOURCE_EXHAUSTED), 1)

    monkeypatch.setattr(transfers.Transfer, "_send", refuse)
    hub.work(mailbox, lambda task, job: Upload(iter([b"image"])))
    hub.publish(mailbox, id="a", max_attempts=1).result(TIMEOUT_S)
    until(lambda: state_of(hub, mailbox, "a") in ("delayed", "dead"))
    assert hub.get_task(mailbox, "a").result(TIMEOUT_S).attempts == 0
