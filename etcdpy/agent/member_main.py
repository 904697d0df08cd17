"""The agent's member: an ordinary `etcdpy` that finds its peers through `routes.py`.

python -m etcdpy.agent.member_main DIRECTORY FLAG...
"""

import sys
from pathlib import Path

from etcdpy.__main__ import main
from etcdpy.agent.directory import Directory
from etcdpy.agent.member.routes import Routes

if __name__ == "__main__":
    sys.exit(main(sys.argv[2:], Routes(Directory(Path(sys.argv[1]))).connect))
