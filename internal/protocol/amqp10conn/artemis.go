package amqp10conn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/Azure/go-amqp"
)

// These requests need a login that may manage Artemis. A queue is named as for [Conn.Address].

// artemisNames splits ADDRESS::QUEUE. A plain name is both.
func artemisNames(name string) (address, queue string) {
	address, queue, _ = strings.Cut(name, "::")
	return address, cmp.Or(queue, address)
}

// AdmitOneConsumer sets an existing queue's max-consumers to 1. It fails while several are attached.
func (c *Conn) AdmitOneConsumer(name string) error {
	_, queue := artemisNames(name)
	filter, err := c.askArtemis("queue."+queue, "getFilter")
	if err != nil {
		return err
	}
	settings := map[string]any{"name": queue, "max-consumers": 1}
	if filter != "" { // an update without the filter would remove it
		settings["filter-string"] = filter
	}
	text, err := json.Marshal(settings)
	if err == nil {
		_, err = c.askArtemis("broker", "updateQueue", string(text))
	}
	return err
}

// AddressSettings returns the settings that apply to a queue's address, without those that nothing has set.
func (c *Conn) AddressSettings(name string) (settings map[string]any, err error) {
	address, _ := artemisNames(name)
	text, err := c.askArtemis("broker", "getAddressSettingsAsJSON", address)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&settings)
	return settings, err
}

// OwnsAddress reports whether a queue's address serves no other queue. The address of a subscription
// never counts as its own, because other applications can subscribe at any time.
func (c *Conn) OwnsAddress(name string) (bool, error) {
	address, queue := artemisNames(name)
	if address != queue {
		return false, nil
	}
	result, err := c.callArtemis("address."+address, "getAllQueueNames")
	if err != nil {
		if strings.Contains(err.Error(), "Cannot find resource") { // the first link creates the address
			return true, nil
		}
		return false, err
	}
	queues, listed := result.([]any)
	return listed && !slices.ContainsFunc(queues, func(other any) bool { return other != queue }), nil
}

// ChangeAddressSettings changes settings of a queue's address, and of no other. The server keeps them over restarts.
//
// The request replaces what was set for exactly this address, so it must repeat that. It must not repeat
// what the address inherits, which would then no longer follow broker.xml. An address that nobody has
// configured tells the two apart.
func (c *Conn) ChangeAddressSettings(name string, changes map[string]any) error {
	address, _ := artemisNames(name)
	if strings.ContainsAny(address, "*#") {
		return errors.New("the address is a pattern")
	}
	own, err := c.AddressSettings(address)
	if err != nil {
		return err
	}
	inherited, err := c.AddressSettings(address + "-postrider-sibling")
	if err != nil {
		return err
	}
	maps.DeleteFunc(own, func(setting string, value any) bool { return reflect.DeepEqual(value, inherited[setting]) })
	maps.Copy(own, changes)
	text, err := json.Marshal(own)
	if err == nil {
		_, err = c.askArtemis("broker", "addAddressSettings", address, string(text))
	}
	return err
}

// askArtemis calls an operation of a resource, and returns its result if that is a text.
func (c *Conn) askArtemis(resource, operation string, arguments ...any) (string, error) {
	result, err := c.callArtemis(resource, operation, arguments...)
	text, _ := result.(string)
	return text, err
}

// callArtemis calls an operation of a resource, and returns its decoded result, which may be nil.
func (c *Conn) callArtemis(resource, operation string, arguments ...any) (result any, _ error) {
	body, err := json.Marshal(append([]any{}, arguments...))
	if err != nil {
		return nil, err
	}
	reply, err := c.request("activemq.management", &amqp.Message{
		ApplicationProperties: map[string]any{"_AMQ_ResourceName": resource, "_AMQ_OperationName": operation}, Value: string(body),
	})
	if err != nil {
		return nil, err
	}
	if reply.ApplicationProperties["_AMQ_OperationSucceeded"] != true {
		return nil, fmt.Errorf("%s: %v", operation, reply.Value)
	}
	var results []any
	if text, ok := reply.Value.(string); ok && json.Unmarshal([]byte(text), &results) == nil && len(results) > 0 {
		result = results[0]
	}
	return result, nil
}
