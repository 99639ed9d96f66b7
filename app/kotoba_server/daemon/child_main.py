"""Entry point of the child of ``standalone/child.py``. Its argument names a module here."""

import gc
import sys
from importlib import import_module

from kotoba_server.process_tuning import tune_process

if __name__ == "__main__":
    tune_process()
    gc.disable()  # until the server's modules are imported
    import_module(f"kotoba_server.daemon.{sys.argv[1]}").main()
