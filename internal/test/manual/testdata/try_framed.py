from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from delivery import deliver, write
from framed import framed
from google.protobuf import descriptor_pb2, message_factory

# This stands in for the class that protoc generates.
file = descriptor_pb2.FileDescriptorProto(name="order.proto", syntax="proto3")
file.message_type.add(name="Order").field.add(name="cents", number=1, type="TYPE_INT64")
Order = message_factory.GetMessages([file])["Order"]

registry = SchemaRegistryClient.new_client({"url": "mock://"})
write(framed("17", Order(cents=999), ProtobufSerializer(Order, registry)))
(event,) = deliver(1, lambda event: event)
deserialize = ProtobufDeserializer(Order, schema_registry_client=registry)
order = deserialize(event.payload, SerializationContext("orders", MessageField.VALUE))
print(event.content_type, order.cents, registry.get_subjects())
