"""Runs `phoenix serve` without its gRPC collector, which listens on all interfaces whatever PHOENIX_HOST says."""

import sys
from contextlib import nullcontext
from unittest.mock import patch

from phoenix.server.main import main

sys.argv[1:] = ["serve"]
with patch("phoenix.server.app.GrpcServer", return_value=nullcontext()):
    main()
