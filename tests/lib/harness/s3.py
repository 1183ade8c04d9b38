"""Starts an S3 server on loopback, with an empty bucket.

The calling script installs the server, and passes on the path of its binary:

    need_conda minio-server=2025.01.20    # $conda/minio
    need_conda garage=2.2.0               # $conda/garage

    with Minio(binary, directory).start() as server:
        node.spawn([*command, f"--backup-to={server.url}/prod"], env=server.environment())
"""

import contextlib
import http.client
import os
import secrets
import signal
import subprocess
from pathlib import Path

from .nodes import HOST, Process, free_port, until

BUCKET = "backups"


class S3Server:
    """The address, files and credentials of a server, which outlast its processes. A `with` block kills it."""

    region = "us-east-1"

    def __init__(self, binary, directory):
        self.binary = str(binary)
        self.name = type(self).__name__.lower()
        self.data = Path(directory, self.name).resolve()
        self.log_file = Path(directory, f"{self.name}.log")
        self.address = f"{HOST}:{free_port()}"
        self.endpoint = f"http://{self.address}"
        self.url = f"s3://{BUCKET}"
        # Garage accepts only this format.
        self.access_key_id = "GK" + secrets.token_hex(12)
        self.secret_access_key = secrets.token_hex(32)
        self.process = None

    def variables(self):
        """The variables with which a client reaches the bucket."""
        return {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_REGION": self.region,
            "AWS_ACCESS_KEY_ID": self.access_key_id,
            "AWS_SECRET_ACCESS_KEY": self.secret_access_key,
        }

    def environment(self):
        """A whole environment for a client. It lacks the user's AWS settings, which could name a real bucket."""
        return _environment_without("AWS_") | self.variables()

    def start(self):
        """Returns when the bucket is usable. After `stop`, the server starts again with its objects."""
        is_new = not self.data.exists()
        self.data.mkdir(parents=True, exist_ok=True)
        self.process = self._spawn()
        self._wait("it listens", self._responds)
        if is_new:
            self._create_bucket()
        self._wait("the bucket is ready", lambda: self.request("GET", "?list-type=2")[0] == 200)
        return self

    def freeze(self):
        """Requests hang until `resume`."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def stop(self):
        """Kills the server, also if it is frozen. Connections are then refused."""
        if self.process:
            self.process.stop()

    def request(self, method, target="", body=None):
        """The status and the body of a signed request. `target` follows the bucket: `/key` or `?list-type=2`."""
        command = ["curl", "--silent", "--noproxy", "*", "--max-time", "60", "--write-out", "%{http_code}"]
        command += ["--aws-sigv4", f"aws:amz:{self.region}:s3", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        command += ["--user", f"{self.access_key_id}:{self.secret_access_key}", "--request", method]
        if body is not None:
            command += ["--header", "content-type: application/octet-stream", "--data-binary", "@-"]
        command.append(f"{self.endpoint}/{BUCKET}{target}")
        output = subprocess.run(command, input=body or b"", stdout=subprocess.PIPE, check=False).stdout
        return int(output[-3:]), output[:-3]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def _wait(self, what, condition):
        def describe():
            return f"{self.name}: {what}. Its log ends:\n{self.log_file.read_text(errors='replace')[-2000:]}"

        until(describe, lambda: self.process.has_ended() or condition())
        if self.process.has_ended():
            raise RuntimeError(f"exit status {self.process.returncode} while waiting for {describe()}")

    def _responds(self):
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=10)) as connection:
            connection.request("GET", "/")
            return connection.getresponse().status < 500


class Minio(S3Server):
    def _spawn(self):
        settings = {
            "MINIO_ROOT_USER": self.access_key_id,
            "MINIO_ROOT_PASSWORD": self.secret_access_key,
            "MINIO_BROWSER": "off",
            "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_UPDATE": "off",
        }
        command = [self.binary, "server", "--quiet", f"--address={self.address}", f"--certs-dir={self.data}/certs"]
        command.append(f"{self.data}/objects")
        return Process(command, self.log_file, "a", env=_environment_without("MINIO_") | settings)

    def _create_bucket(self):
        # It responds before its storage is initialised.
        self._wait("the bucket is created", lambda: self.request("PUT")[0] == 200)


class Garage(S3Server):
    """It has no update check, and sends no telemetry unless it is configured to."""

    region = "garage"

    def __init__(self, binary, directory):
        super().__init__(binary, directory)
        self._rpc_address = f"{HOST}:{free_port()}"
        self._rpc_secret = secrets.token_hex(32)
        self._config = self.data / "garage.toml"

    def _spawn(self):
        self._config.write_text(f"""
            metadata_dir = "{self.data}/metadata"
            data_dir = "{self.data}/objects"
            replication_factor = 1
            # The default engine can be corrupt after a kill.
            db_engine = "sqlite"
            rpc_bind_addr = "{self._rpc_address}"
            rpc_public_addr = "{self._rpc_address}"
            rpc_secret = "{self._rpc_secret}"
            [s3_api]
            s3_region = "{self.region}"
            api_bind_addr = "{self.address}"
        """)
        command = [self.binary, "--config", self._config, "server"]
        return Process(command, self.log_file, "a", env=_environment_without("GARAGE_"))

    def _create_bucket(self):
        node = self._administer("node", "id", "--quiet").split("@")[0]
        self._administer("layout", "assign", "--zone=test", "--capacity=100G", node)
        self._administer("layout", "apply", "--version=1")
        self._administer("key", "import", "--yes", self.access_key_id, self.secret_access_key)
        self._administer("bucket", "create", BUCKET)
        self._administer("bucket", "allow", "--read", "--write", "--owner", f"--key={self.access_key_id}", BUCKET)

    def _administer(self, *arguments):
        command = [self.binary, "--config", self._config, *arguments]
        environment = _environment_without("GARAGE_")
        result = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=60, check=False)
        if result.returncode:
            raise RuntimeError(f"garage {arguments[0]} {arguments[1]} failed: {result.stderr}")
        return result.stdout


def _environment_without(prefix):
    return {name: value for name, value in os.environ.items() if not name.startswith(prefix)}
