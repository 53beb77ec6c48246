"""The tools' encoder of commands."""

import subprocess
import sys

from respkv.tools.remote.client import pack_command

INTERRUPTED = """
import signal
from respkv.tools.remote.client import pack_command

signal.signal(signal.SIGALRM, signal.default_int_handler)
words = (b"ZADD", b"key", *[1.5, 7] * 500)
for _ in range(100):
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.001)
        while True:
            pack_command(words)
    except KeyboardInterrupt:
        pass
"""


def test_numbers_are_sent_as_text():
    packed = pack_command((b"ZADD", "é", 0.1, -7))
    assert packed == b"*4\r\n$4\r\nZADD\r\n$2\r\n\xc3\xa9\r\n$3\r\n0.1\r\n$2\r\n-7\r\n"


def test_ctrl_c_while_a_number_is_encoded_does_not_crash_the_process():
    assert subprocess.run([sys.executable, "-c", INTERRUPTED], check=False).returncode == 0
