"""moto's server, with atomic conditional writes.

moto checks If-None-Match and stores the object in two steps. On a busy machine two writers then create the same object,
and Varve rightly refuses such a store. A request's body has been read by the time that it gets here.
"""

import threading

from moto.s3.responses import S3Response
from moto.server import main

LOCK = threading.RLock()
RESPOND = S3Response._key_response


def respond_alone(*arguments):
    with LOCK:
        return RESPOND(*arguments)


S3Response._key_response = respond_alone
main()
