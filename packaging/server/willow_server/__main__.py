"""`python -m willow_server` runs `willow`."""

import os
import sys

from . import program

if __name__ == "__main__":
    os.execv(program(), ["willow", *sys.argv[1:]])
