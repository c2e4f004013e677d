//go:build e2e

package thresholds

import (
	"errors"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

// profile is a cluster configuration and the limits that follow from it, in bytes.
type profile struct {
	name      string
	nodes     int
	args      []string
	payload   int  // an input, context or result
	batchBody int  // the HTTP body of a batch; 0 if another profile tests the same limit
	spool     int  // a model request that stays in memory; 0 if another profile tests the same limit
	bulk      bool // also run the cases that store 64 MiB
}

var profiles = []profile{
	{name: "default", nodes: 1, payload: mib, batchBody: 64 * mib, spool: 4 * mib},
	{name: "edge", nodes: 1, args: []string{"--preset", "edge"}, payload: 256 * kib, batchBody: 8 * mib, spool: 2 * mib, bulk: true},
	{name: "smallest", nodes: 1, args: []string{"--max-payload", "1KiB"}, payload: kib},
	{name: "largest", nodes: 3, args: []string{"--max-payload", "4MiB"}, payload: 4 * mib},
}

// accepted is the code of a threshold that selects another code path and rejects nothing.
const accepted = ""

// threshold is a size or count above which the product behaves differently.
type threshold struct {
	name string
	size int
	code string // the error code at size+1
	// try uses the feature at size n. It returns the API's error, or an error if the data came back changed.
	try func(u *user, n int) error
}

func TestThresholds(t *testing.T) {
	binary, err := proc.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range profiles {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, binary, p)
			for _, th := range slices.Concat(taskThresholds(p), stepThresholds(p), resourceThresholds(), proxyThresholds(p)) {
				t.Run(th.name, func(t *testing.T) { th.cross(t, c) })
			}
		})
	}
}

func (th threshold) cross(t *testing.T, c *cluster) {
	if err := th.try(c.newUser(t), th.size); err != nil {
		t.Errorf("at %d: %.400v; want success", th.size, err)
	}
	err := th.try(c.newUser(t), th.size+1)
	if th.code == accepted {
		if err != nil {
			t.Errorf("at %d: %.400v; want success", th.size+1, err)
		}
		return
	}
	if rejection, ok := errors.AsType[*api.Error](err); !ok || rejection.Code != th.code {
		t.Errorf("at %d: error %.400v; want %s", th.size+1, err, th.code)
	}
}
