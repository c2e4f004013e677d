package spec

import (
	"fmt"

	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// CheckCustomer validates the name of a customer that a request has given in a field, parameter or header. An empty
// name is an error, so call it only if the request has that field.
func CheckCustomer(field, name string) *api.Error {
	switch {
	case name == "":
		return problem.Invalid(field+" must not be empty").WithHint("pass the customer's ID, or omit %s", field)
	case len(name) > shard.MaxCustomerBytes:
		return problem.Invalid(fmt.Sprintf("%s has %d bytes; the limit is %d", field, len(name), shard.MaxCustomerBytes)).
			WithHint("use a short, opaque ID")
	}
	if e := CheckText(field, name); e != nil {
		return e
	}
	return CheckNames(field, name)
}
