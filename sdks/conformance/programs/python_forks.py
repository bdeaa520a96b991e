"""Forks copies of this program, which then need not import their libraries."""

import gc
import os
import socket
import sys

VARIABLES = ["HANDFAST_URL", "HANDFAST_TOKEN"]


def become_a_copy() -> None:
    """Returns only in the copies. README.md has the protocol."""
    # Otherwise each copy's collector would write to all shared pages.
    gc.freeze()
    with socket.socket(fileno=os.dup(sys.stdin.fileno())) as harness:
        while True:
            request, pipes, _, _ = socket.recv_fds(harness, 65536, 2)
            if not request:
                os._exit(0)
            if not pipes:
                # An ended copy is never reaped, so that no other process can get its id.
                os.waitid(os.P_PID, int(request), os.WSTOPPED | os.WEXITED | os.WNOWAIT)
                harness.sendall(b"\n")
                continue
            if pid := os.fork():
                harness.sendall(f"{pid}\n".encode())
                for pipe in pipes:
                    os.close(pipe)
                continue
            for standard, pipe in enumerate(pipes):
                os.dup2(pipe, standard)
                os.close(pipe)
            os.environ.update(zip(VARIABLES, request.decode().split(), strict=False))
            return
