package authn

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
)

// anonymousCallers records callers that sent no token while authentication is not enforced.
type anonymousCallers struct {
	mu   sync.Mutex
	last map[string]time.Time // keyed by caller name or host
}

const (
	anonymousRetention = time.Hour // how long `quorate doctor` reports a caller
	maxAnonymous       = 64        // callers tracked
	anonymousShown     = 8
	maxNameShown       = 64 // bytes
)

func (w *anonymousCallers) note(r *http.Request) {
	who := cmp.Or(text.Header(r.Header.Get("X-Quorate-Actor"), maxNameShown), ops.HostOf(r.RemoteAddr))
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last == nil {
		w.last = map[string]time.Time{}
	}
	if _, known := w.last[who]; known || len(w.last) < maxAnonymous {
		w.last[who] = time.Now()
	}
}

func (w *anonymousCallers) names() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.last, func(_ string, at time.Time) bool { return time.Since(at) > anonymousRetention })
	return slices.Sorted(maps.Keys(w.last))
}

// Check adds a health warning that lists recent callers without a token.
func (n *Service) Check(_ context.Context, add route.AddCheck) {
	names := n.anonymous.names()
	if len(names) == 0 {
		return
	}
	more := ""
	if len(names) > anonymousShown {
		names, more = names[:anonymousShown], " and others"
	}
	add(route.LayerCommunication, "callers", route.CheckWarn, "create tokens for these callers, then restart all nodes with --auth", "in the last hour, this node received requests without a token from %s%s", strings.Join(names, ", "), more)
}
