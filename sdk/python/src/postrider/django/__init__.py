"""A Django application whose migrations create Postrider's tables. It has no models.

Add "postrider.django" to INSTALLED_APPS. The optional setting POSTRIDER is a dictionary with
the keys "names", "doorbell", "inbox_only" and "drop_events" of `postrider.migrations.statements`,
"flush", and "relay", which has the options of `postrider.django.relay.create_relay`.
"""
