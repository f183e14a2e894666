"""Clients that the Rust tests lack: TLS sessions, and gRPC."""

import socket
import ssl
import subprocess
import sys
import time

EXPORT = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
TIMEOUT_S = 60
REQUESTS = {
    "http/1.1": b"GET /version HTTP/1.1\r\nHost: varve\r\n\r\n",
    "h2": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0",
}


def connect(context, address, session=None):
    """A connection on which the server has responded, or None if it rejects the client."""
    host, port = address.split(":")
    try:
        stream = context.wrap_socket(socket.create_connection((host, port), TIMEOUT_S), session=session)
        stream.sendall(REQUESTS[stream.selected_alpn_protocol()])
        return stream if stream.recv(4096) else None
    except (ssl.SSLError, ConnectionError):
        return None


def resume(expiry_s, *addresses):
    """Connects while client.pem is valid, and prints what still works after it has expired."""
    clients = []
    for address in addresses:
        for version in [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.maximum_version = version
            context.load_verify_locations("ca.pem")
            context.load_cert_chain("client.pem", "client.key")
            context.set_alpn_protocols(list(REQUESTS))
            stream = connect(context, address)
            if not stream:
                assert time.time() > int(expiry_s), f"{address} rejects a valid certificate"
                return print("too slow")
            clients.append((context, address, stream, stream.session))
    time.sleep(max(0, int(expiry_s) + 2 - time.time()))
    for context, address, stream, session in clients:
        if connect(context, address, session):
            print(f"{address} resumes {stream.version()}")
    # The first address is the API port.
    kept = clients[0][2]
    kept.settimeout(20)
    try:
        while kept.recv(4096):
            pass
    except TimeoutError:
        print("the connection stays open")


def grpc_exporters(address, count):
    """Exports twice on each of many connections."""
    import grpc

    options = [("grpc.use_local_subchannel_pool", 1)]
    channels = [grpc.insecure_channel(address, options) for _ in range(int(count))]
    for channel in channels * 2:
        channel.unary_unary(EXPORT)(b"", timeout=TIMEOUT_S)


def grpc_zstd(address):
    """Prints the status of a call. Python's gRPC has no zstd, so curl sends it."""
    message = subprocess.run(["zstd"], input=b"", capture_output=True, check=True).stdout
    headers = ["-Hcontent-type: application/grpc", "-Hgrpc-encoding: zstd"]
    curl = ["curl", "-sS", "--http2-prior-knowledge", "-D-", "-o/dev/null", "--data-binary", "@-", *headers]
    body = b"\1" + len(message).to_bytes(4, "big") + message
    response = subprocess.run([*curl, f"http://{address}{EXPORT}"], input=body, capture_output=True, check=True)
    print(*[line for line in response.stdout.decode().splitlines() if line.startswith("grpc-status")])


globals()[sys.argv[1]](*sys.argv[2:])
