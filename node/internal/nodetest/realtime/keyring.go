package realtime

import (
	"fmt"

	"github.com/quorate/quorate/node/api"
)

// AwaitKeyRotation waits until a key rotation is done and returns the new CA fingerprint.
func (c *SecureCluster) AwaitKeyRotation() string {
	c.T.Helper()
	var x api.KeyRotation
	c.Eventually("the key rotation", func() (err error) {
		if x, err = c.Admin.KeyRotation(c.T.Context()); err == nil && x.Stage != api.KeyDone {
			err = fmt.Errorf("%+v", x)
		}
		return err
	})
	return x.Authority
}
