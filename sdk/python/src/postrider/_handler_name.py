"""The name by which relays tell their application's handler from other targets."""

import inspect
import sys
from functools import partial
from pathlib import Path
from typing import Any


def name_of(handler: Any) -> str:
    """Return the handler's dotted path, which is the same in all replicas of an application."""
    while isinstance(handler := inspect.unwrap(handler), partial):
        handler = handler.func
    named = handler if hasattr(handler, "__qualname__") else type(handler)
    module = getattr(named, "__module__", None)
    if module in ("__main__", "__mp_main__"):  # every script has this name, and multiprocessing the second
        main = sys.modules.get(module)
        spec, file = getattr(main, "__spec__", None), getattr(main, "__file__", None)
        module = spec.name if spec else Path(file or module).stem
    return ".".join(filter(None, (module, named.__qualname__)))
