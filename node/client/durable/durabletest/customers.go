package durabletest

// This file copies the cluster's rules for customers. The runner's only token may name any customer.

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/quorate/quorate/node/api"
)

// Customer gives the key a customer, as a message with the option durable.Customer does. Its later runs have that customer.
func (k *Key[State]) Customer(id string) *Key[State] {
	defer k.c.lock()()
	if id == "" {
		k.c.err = errors.New("durabletest: the customer is empty; pass an ID, or omit the call")
	} else if refusal := k.key.admit(id); refusal != nil {
		k.c.err = refusal
	}
	return k
}

// customerConflict returns the rejection of a request whose customer is not that of owner, if both have one.
func customerConflict(customer, other, owner string) *api.Error {
	if customer == "" || other == "" || customer == other {
		return nil
	}
	detail := fmt.Sprintf("the request is for the customer %q, but %s belongs to %q", customer, owner, other)
	return reject(http.StatusUnprocessableEntity, "customer_differs", detail)
}

// customerOf returns "" for an unknown task.
func (c *cluster) customerOf(taskID string) string {
	if t := c.byID[taskID]; t != nil {
		return t.Customer
	}
	return ""
}

// inherit gives a new task the customer of its creator or parent. It rejects a task that names another customer, or whose
// key belongs to another.
func (c *cluster) inherit(spec *api.TaskSpec, inherited string) *api.Error {
	if refusal := customerConflict(spec.Customer, inherited, "its creator or parent"); refusal != nil {
		return refusal
	}
	spec.Customer = cmp.Or(inherited, spec.Customer)
	if owner := c.byKey[spec.IdempotencyKey]; owner != nil {
		return customerConflict(spec.Customer, owner.Customer, "its key")
	}
	return nil
}

// admit precedes a message. A key keeps its first customer while it has a state, an open run or unread messages.
func (k *key) admit(customer string) *api.Error {
	hasState := len(k.state) > 0 && string(k.state) != "null"
	if !hasState && k.open == nil && k.oldest(nil) == nil {
		k.spec.Customer = ""
	}
	if refusal := customerConflict(customer, k.spec.Customer, "the key"); refusal != nil {
		return refusal
	}
	k.spec.Customer = cmp.Or(k.spec.Customer, customer)
	return nil
}
