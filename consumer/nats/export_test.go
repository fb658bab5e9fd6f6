package nats

var Pins = pins
