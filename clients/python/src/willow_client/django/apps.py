"""The Django application."""

from django.apps import AppConfig

from . import _connections


class WillowConfig(AppConfig):  # type: ignore[misc]
    name = "willow_client.django"
    label = "willow_client"
    verbose_name = "Willow"

    def ready(self) -> None:
        _connections.install()
