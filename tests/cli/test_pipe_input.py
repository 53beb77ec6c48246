"""What `respkv cli --pipe` sends for files as people save them, and where it stops."""

from codecs import BOM_UTF8
from io import BufferedReader, BytesIO

import pytest

from respkv.cli.shell.input import PipeInput
from respkv.data.wire.run import encode_command
from respkv.tools.remote.client import ErrorReply

SET = encode_command([b"SET", b"city", "Zürich".encode()])
INLINE = "SET city Zürich\n".encode()
CUT = SET.replace(b"$7", b"$6")


def read(text):
    """Return what is sent, and the final message."""
    commands = PipeInput(BufferedReader(BytesIO(text)))
    sent = b"".join(commands)
    try:
        commands.check_complete(0)
    except ErrorReply as refusal:
        return sent, str(refusal)
    return sent, ""


@pytest.mark.parametrize("start", [b"", BOM_UTF8, b"\r\n"])
@pytest.mark.parametrize(
    "text",
    [
        SET * 2,
        SET + SET[:-1],
        SET + SET[:-2],
        SET + b"\n" + INLINE.strip(),
        INLINE.replace(b"\n", b"\r\n") * 2,
        INLINE.replace(b"\n", b"\r\r\n") * 2,
        INLINE + BOM_UTF8 + INLINE,
    ],
)
def test_line_ends_and_a_byte_order_mark_change_no_command(start, text):
    assert read(start + text) == (SET * 2, "")


@pytest.mark.parametrize("before", [0, 2, 9_000])
@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        (CUT + SET, 7, "bytes, not characters"),
        (SET.replace(b"$7", b"$9"), 1, "too large"),
        (SET.replace(b"\r\n", b"\n"), 1, "one carriage return and one line feed"),
        (SET.replace(b"\r\n", b"\n") * 5_000, 1, "one carriage return and one line feed"),
        (SET.replace(b"\r\n", b"\r"), 1, "one carriage return and one line feed"),
        (SET.replace(b"\r\n", b"\r\r\n"), 1, "one carriage return and one line feed"),
        (b"DEL other\rGET live\r", 1, "carriage return within a line"),
        (b"DEL other\r" * 9_000, 1, "carriage return within a line"),
        ("DEL live\n".encode("utf-16"), 1, "save it as UTF-8"),
        (b"SET a " + b"x" * 70_000 + b"\n", 1, "without --pipe"),
    ],
    ids=lambda value: repr(value)[:30],
)
def test_nothing_is_sent_from_a_malformed_command_on(before, text, line, cause):
    sent, message = read(SET * before + text)
    assert sent == SET * before
    assert message.startswith(f"line {7 * before + line}: ")
    assert cause in message
    assert f" {before} commands before line {7 * before + 1} have run" in message


def test_the_commands_of_an_open_transaction_have_not_run():
    finished = (b"MULTI\n" + INLINE + b"EXEC\n") * 5_000
    _, message = read(finished + b"\nMULTI\n" + INLINE * 9_000 + b"MULTI\n" + CUT)
    assert message.startswith("line 24010: ")
    assert "15000 commands before line 15002 have run" in message


def test_the_byte_order_mark_of_an_appended_file_is_named():
    sent, message = read((BOM_UTF8 + SET) * 2)
    assert (sent, message.startswith("line 8: "), "byte order mark" in message) == (SET, True, True)
