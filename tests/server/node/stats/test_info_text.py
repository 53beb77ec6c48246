"""The text of INFO depends only on the present fields, although unchanged lines are reused."""

from librt.strings import BytesWriter

from respkv.server.daemon.info.text import Fields, SectionText


def test_a_section_follows_its_fields() -> None:
    section = SectionText("Title")
    steps: list[tuple[Fields, bytes]] = [
        ({"a": 1, "b": "x"}, b"a:1\r\nb:x\r\n"),
        ({"a": 1.0, "b": "x\r\ny"}, b"a:1.0\r\nb:x  y\r\n"),
        ({"b": 1.0, "a": ("x", "y")}, b"b:1.0\r\na:x\r\na:y\r\n"),
        ({"b": 1 << 70, "a": ()}, b"b:1180591620717411303424\r\n"),
        ({"c\n": 0}, b"c :0\r\n"),
        ({}, b""),
    ]
    for fields, lines in steps:
        text = BytesWriter()
        section.write(fields, text)
        assert text.getvalue() == b"# Title\r\n" + lines
