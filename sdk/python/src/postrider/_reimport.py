"""Stops a script without a test of __name__ when multiprocessing runs it again in a new process.

A relay would block there before Python can report the mistake. A write must fail too, because a
Pool replaces its failed workers without limit, and each would commit the script's change again.
"""

import multiprocessing


def refuse_during_reimport(error: type[Exception], refusal: str) -> None:
    # multiprocessing reads the same attribute before it starts a process of its own.
    if getattr(multiprocessing.current_process(), "_inheriting", False):
        raise error(
            f"{refusal} while multiprocessing imports the main module again "
            "(hint: move your script's statements under 'if __name__ == \"__main__\":')"
        )
