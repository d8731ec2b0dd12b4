"""The command `willow-worker`, also available as `python -m willow_client.tasks`."""

from ._command import main

__all__ = ["main"]

if __name__ == "__main__":
    main()
