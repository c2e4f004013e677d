package nodetest

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// ClientIn returns a client whose new token has a name and one role, and is restricted to a fleet
// unless that is empty.
func (c *Cluster) ClientIn(fleet, name, role string) *client.Client {
	c.t.Helper()
	cl, _ := c.Nodes[0].ClientAs(api.NewToken{Name: name, Roles: []string{role}, FleetID: fleet})
	return cl
}

// ExpectCode fails the test unless err has the given code. The empty code expects no error.
func (c *Cluster) ExpectCode(code string, err error) {
	c.t.Helper()
	if code == "" && err != nil || code != "" && Code(err) != code {
		c.t.Errorf("got %v, want the code %q", err, code)
	}
}

// Err returns the error of a call with two results.
func Err[T any](_ T, err error) error { return err }
