package hook

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
)

// command checks a shell command with external side effects against the fleet's rules. If the
// command must be denied, it returns the reason.
func (s *session) command(ctx context.Context, e coding.Event) (why string, err error) {
	if strings.Contains(e.Command, "commit") {
		if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
			s.CommitsIn, s.Commits = t.Root, time.Now()
		}
	}
	action := coding.Effect(e.Command)
	if action == "" {
		return "", s.renew(ctx, false)
	}
	target := filepath.Base(e.Dir)
	if t, err := s.tree(ctx, e.Dir, e.Dir); err == nil {
		target = filepath.Base(t.Repository)
	}
	// This is a dry run: nothing is stored, and Verify is set only to pass validation. The command is not
	// redacted, because redaction could hide an argument that looks like a secret from the rules.
	d, err := s.cl.Validate(ctx, api.ComplianceRequest{AgentID: s.id, Task: api.TaskSpec{Action: action, Target: target, Guarantee: "exactly_once", IdempotencyKey: s.id,
		Verify: []byte(`{"action":"check"}`), Input: jsonOf(map[string]string{"command": e.Command})}})
	if err != nil || d.Decision == "allow" || d.Decision == "raise_level" {
		return "", err
	}
	var messages []string
	for _, v := range d.Violations {
		messages = append(messages, display.Short(v.Message, MaxExcerpt))
	}
	do := action + ":" + target
	rules := strings.Join(messages, "; ")
	if d.Decision == "refuse" {
		return fmt.Sprintf("This fleet's rules forbid %s: %s", do, rules), nil
	}
	held, err := s.heldTasks(ctx)
	if err != nil || slices.ContainsFunc(held, func(t api.Task) bool { return t.Action == action && t.Target == target }) {
		return "", err
	}
	return fmt.Sprintf("This fleet's rules require human approval for %s: %s. Call the tool declare_effect with me=%s, do=%s and a key unique to this operation. When it returns go, run the command, then call finish_task.", do, rules, s.id, do), nil
}
