package hook

import (
	"context"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
)

// command notes a commit that a shell command may make, and renews the session's lease.
func (s *session) command(ctx context.Context, e coding.Event) (why string, err error) {
	if strings.Contains(e.Command, "commit") {
		if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
			s.CommitsIn, s.Commits = t.Root, time.Now()
		}
	}
	return "", s.renew(ctx, false)
}
