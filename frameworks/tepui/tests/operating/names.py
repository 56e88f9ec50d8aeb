"""An instance of a service for `names.rs`. It listens only at its own name, and answers with the address of its client.

    names.py serve NAME        port 80 over HTTP, port 8125 over UDP
    names.py send HOST PORT    prints the answer to a datagram
    names.py upstream          a name server on 127.0.0.1 that has 192.0.2.80 for all names
"""

import socket
import sys
import threading


def serve_pages(name: str) -> None:
    server = socket.create_server((name, 80))
    while True:
        connection, client = server.accept()
        with connection:
            try:
                if connection.recv(4096):
                    connection.sendall(f"HTTP/1.0 200 OK\r\n\r\n{name} sees {client[0]}\n".encode())
            except ConnectionError:
                pass


def serve(name: str) -> None:
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((name, 8125))
    threading.Thread(target=serve_pages, args=(name,), daemon=True).start()
    while True:
        _, client = server.recvfrom(99)
        server.sendto(f"{name} sees {client[0]}".encode(), client)


def send(host: str, port: int) -> None:
    client = socket.socket(type=socket.SOCK_DGRAM)
    client.settimeout(30)
    client.connect((host, port))
    client.send(b"?")
    print(client.recv(99).decode())


def upstream() -> None:
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(b"\0", 12) + 5]
        is_ipv4 = question[-4:-2] == b"\0\1"
        counts = bytes([0, 1, 0, is_ipv4, 0, 0, 0, 0])
        record = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4" + socket.inet_aton("192.0.2.80")
        server.sendto(query[:2] + b"\x81\x80" + counts + question + record * is_ipv4, client)


if sys.argv[1] == "serve":
    serve(sys.argv[2])
elif sys.argv[1] == "send":
    send(sys.argv[2], int(sys.argv[3]))
else:
    upstream()
