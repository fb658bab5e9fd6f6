"""Reads messages with the CloudEvents SDK: a JSON list from stdin, a JSON list to stdout."""

import base64
import json
import sys

from cloudevents.core.bindings import http, kafka, rabbitmq


def read_http(headers, content_type, body):
    return http.from_http_event(http.HTTPMessage(headers=headers, body=body))


def read_kafka(headers, content_type, body):
    encoded = {name: value.encode() for name, value in headers.items()}
    return kafka.from_kafka_event(kafka.KafkaMessage(headers=encoded, key=None, value=body))


def read_rabbitmq(headers, content_type, body):
    message = rabbitmq.RabbitMQMessage(headers=headers, content_type=content_type or None, body=body)
    return rabbitmq.from_rabbitmq_event(message)


def describe(event):
    attributes = dict(event.get_attributes())
    attributes["time"] = attributes["time"].isoformat()
    data = event.get_data()
    if isinstance(data, dict):
        data = json.dumps(data, separators=(",", ":"))
    if isinstance(data, str):
        data = data.encode()
    return {
        "Attributes": {name: str(value) for name, value in attributes.items()},
        "Data": base64.b64encode(data or b"").decode(),
    }


read = {"http": read_http, "kafka": read_kafka, "rabbitmq": read_rabbitmq}[sys.argv[1]]
messages = json.load(sys.stdin.buffer)
events = [read(m["Headers"], m["ContentType"], base64.b64decode(m["Body"] or "")) for m in messages]
json.dump([describe(event) for event in events], sys.stdout)
