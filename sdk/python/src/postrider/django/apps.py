"""The application's configuration."""

from django.apps import AppConfig


class PostriderConfig(AppConfig):  # type: ignore[misc]
    name = "postrider.django"
    label = "postrider"
