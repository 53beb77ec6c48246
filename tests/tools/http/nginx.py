"""nginx in front of an HTTP process, configured as the manual says."""

import os
import shutil
from pathlib import Path

from tests.harness.certificates import Authority
from tests.harness.ports import listening_port
from tests.harness.process import Process

EXAMPLE = Path(__file__).parents[3] / "docs" / "deploy" / "nginx.conf"
TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


class Nginx(Process):
    """A context manager that runs nginx with two servers, both under a path prefix.

    `address` has the manual's configuration, with a certificate from `authority`. `bare_address`
    has nothing but `proxy_pass`.
    """

    def __init__(self, directory: Path, http_port: int) -> None:
        super().__init__()
        self._directory = directory / "nginx"
        self._directory.mkdir()
        self.authority = Authority(self._directory)
        issued = self.authority.issue("proxy")
        port, bare_port = listening_port(), listening_port()
        self.address = f"https://localhost:{port}/redis"
        self.bare_address = f"http://127.0.0.1:{bare_port}/redis"
        documented = (
            EXAMPLE.read_text()
            .replace("127.0.0.1:8080", f"127.0.0.1:{http_port}")
            .replace("listen 443", f"listen 127.0.0.1:{port}")
            .replace("/etc/nginx/tls/redis.crt", issued.cert)
            .replace("/etc/nginx/tls/redis.key", issued.key)
        )
        (self._directory / "nginx.conf").write_text(f"""
            daemon off;
            master_process off;
            pid nginx.pid;
            events {{}}
            http {{
                access_log off;
                {" ".join(f"{name}_temp_path {name};" for name in TEMPORARY)}
                {documented}
                server {{
                    listen 127.0.0.1:{bare_port};
                    location /redis/ {{ proxy_pass http://127.0.0.1:{http_port}/; }}
                }}
            }}
        """)

    def start(self) -> None:
        program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin") or "nginx"
        self.spawn([program, "-p", self._directory, "-c", "nginx.conf", "-e", "stderr"])
        pid_file = self._directory / "nginx.pid"  # written once the ports are open
        self.wait(pid_file.exists)

    def close(self):
        self.kill()
