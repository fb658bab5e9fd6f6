"""Confluent's client as the other side: avro_peer.py register|exchange REGISTRY KAFKA."""

import json
import sys
from datetime import date, datetime, timezone
from decimal import Decimal
from uuid import UUID

from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
STATE = {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}
ITEM = {
    "type": "record",
    "name": "shop.Item",
    "fields": [{"name": "price", "type": MONEY}, {"name": "count", "type": "long"}],
}
ORDER = {
    "type": "record",
    "name": "shop.Order",
    "fields": [
        {"name": "id", "type": {"type": "string", "logicalType": "uuid"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}},
        {"name": "day", "type": ["null", {"type": "int", "logicalType": "date"}]},
        {"name": "items", "type": {"type": "array", "items": "shop.Item"}},
        {"name": "note", "type": ["null", "string"], "default": None},
        {"name": "seal", "type": "bytes"},
        {"name": "state", "type": STATE, "default": "PAID"},
    ],
}
VALUE = {
    "id": UUID("0190c8e2-0000-7000-8000-00000000000a"),
    "at": datetime(2026, 3, 1, 10, 0, 2, 123456, timezone.utc),
    "day": date(2026, 3, 1),
    "items": [{"price": Decimal("-59.90"), "count": 9007199254740993}],
    "note": "Zoë 🚚",
    "seal": b"\x00\xff",
    "state": "PAID",
}
SCHEMA = Schema(json.dumps(ORDER), "AVRO", [SchemaReference("shop.Item", "item", 1)])


def register(registry: SchemaRegistryClient) -> None:
    registry.register_schema("item", Schema(json.dumps(ITEM), "AVRO"))
    registry.register_schema("orders-value", SCHEMA)


def exchange(registry: SchemaRegistryClient, kafka: str) -> None:
    """Check the relay's record, and send the same value."""
    context = SerializationContext("orders", MessageField.VALUE)
    cluster = {"bootstrap.servers": kafka}
    consumer = Consumer({**cluster, "group.id": "peer", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    record = consumer.poll(60)
    assert record is not None and record.error() is None, "no record arrived"
    consumer.close()
    decoded = AvroDeserializer(registry)(record.value(), context)
    assert decoded == VALUE, decoded

    settings = {"auto.register.schemas": False, "use.latest.version": True}
    encoded = AvroSerializer(registry, SCHEMA, conf=settings)(VALUE, context)
    assert encoded == record.value(), (encoded, record.value())
    producer = Producer(cluster)
    producer.produce("orders", encoded, "k")
    assert producer.flush(60) == 0, "the record was not sent"


if __name__ == "__main__":
    client = SchemaRegistryClient({"url": sys.argv[2]})
    if sys.argv[1] == "register":
        register(client)
    else:
        exchange(client, sys.argv[3])
