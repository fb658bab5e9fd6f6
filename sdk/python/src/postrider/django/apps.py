"""The application's configuration."""

from django.apps import AppConfig
from django.core import checks
from django.core.signals import request_finished, request_started
from django.db import connections
from django.db.backends.signals import connection_created
from django.db.models.signals import pre_migrate

from ._checks import celery_serializer
from ._schema import check_schema
from ._sqlite import begin_immediately, note_request
from ._tables import create_before_data_migrations, create_without_migrations
from .operations import check_before_first_step_down


class PostriderConfig(AppConfig):  # type: ignore[misc]
    name = "postrider.django"
    label = "postrider"

    def ready(self) -> None:
        pre_migrate.connect(check_schema, sender=self)
        pre_migrate.connect(create_without_migrations, sender=self)
        pre_migrate.connect(create_before_data_migrations, sender=self)
        pre_migrate.connect(check_before_first_step_down, sender=self)
        request_started.connect(note_request)
        request_finished.connect(note_request)
        connection_created.connect(begin_immediately)
        for connection in connections.all(initialized_only=True):  # another application may have connected
            begin_immediately(connection)
        checks.register(celery_serializer, self.label)
