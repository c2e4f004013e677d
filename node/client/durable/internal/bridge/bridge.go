package bridge

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Attempt runs a handler against the in-memory cluster behind c. While the handler waits without
// giving up its lease, idle is called repeatedly with the last sequence number that it has read. now is the virtual clock.
type Attempt func(ctx context.Context, c *client.Client, l api.Lease, idle func(seq uint64), now func() time.Time)

// Package durable sets these functions when it is initialized.
var (
	// Submission takes a *durable.Declared, its input and a []durable.Option. It also returns the *durable.App.
	Submission func(declared, input, options any) (app any, spec api.TaskSpec, err error)
	// Key takes a *durable.Declared and a key. It returns the *durable.App and the spec of the key's runs.
	Key func(declared any, key string) (app any, spec api.TaskSpec, err error)
	// Handler takes a *durable.App. It returns nil if that has no handler for the capability.
	Handler func(app any, action, target string) Attempt
	// Declaration takes a *durable.App. It returns the options of its handler for the capability, if there is one.
	Declaration func(app any, capability string) api.Declaration
	// Logger takes a *durable.App.
	Logger func(app any) *slog.Logger
)

// NotesFormat is the first ledger format in which the retry of a keyed run takes no record that starts with "!" for an effect.
const NotesFormat = 7
