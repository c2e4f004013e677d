package durable

import (
	"fmt"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// Customer sets the customer under which a task is listed and charged. Every task and proxied call that it causes inherits
// the customer, and cannot name another. Naming a new customer needs the role submitter.
//
// A message inherits no customer. The first [Declared.Send] that names one gives it to the key and its later runs. At the
// declaration of a handler, the option needs [Cron], and applies only to the scheduled tasks.
func Customer(id string) Option {
	const where = "the option Customer applies only to a task, a message or a handler with Cron"
	return option{forHandler | forSubmit | forChild | forChildren | forMessage, where, func(s *settings) error {
		if s.use&forHandler != 0 {
			s.schedule.Task.Customer = id
		} else {
			s.spec.Customer = id
			s.customerOf = nil
		}
		return checkCustomer(id)
	}}
}

// CustomerBy is like [Customer], with a customer that depends on the input, for [Declared.SubmitMany] and [Map].
func CustomerBy[In any](customer func(In) string) Option {
	return option{forSubmit | forChild | forChildren, "the option CustomerBy applies only to the submission or call of a task", func(s *settings) error {
		s.customerOf = func(input any) string {
			if in, ok := input.(In); ok {
				return customer(in)
			}
			return ""
		}
		return nil
	}}
}

// deriveCustomer applies the function of [CustomerBy], if there is one.
func (s *settings) deriveCustomer(input any) error {
	if s.customerOf == nil {
		return nil
	}
	s.spec.Customer = s.customerOf(input)
	if err := checkCustomer(s.spec.Customer); err != nil {
		return fmt.Errorf("durable: the function of CustomerBy must take a %T and return a customer: %w", input, err)
	}
	return nil
}

func checkCustomer(id string) error {
	if id == "" || len(id) > api.MaxCustomerBytes || !utf8.ValidString(id) {
		return fmt.Errorf("the customer is %.200q; use 1 to %d bytes of UTF-8, or omit the option", id, api.MaxCustomerBytes)
	}
	return nil
}
