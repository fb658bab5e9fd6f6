// Package amqpqueue holds what the RabbitMQ broker and the RabbitMQ consumer both know
// about queue arguments: which arguments a new queue gets, and how to find out those of an
// existing queue.
package amqpqueue
