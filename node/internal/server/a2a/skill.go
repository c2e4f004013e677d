package a2a

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	// placeholderSkill is the only skill on a card that cannot list the real ones. Naming it is like naming none.
	placeholderSkill = "tasks"
	// defaultTarget replaces the * of a skill such as echo:*, because a task needs a target.
	defaultTarget = "default"
	// skillGrace is how long a blocking message waits for an agent with its skill to register.
	skillGrace = 5 * time.Second
	// contextDepth is the number of a context's newest tasks that are searched for its skill.
	contextDepth = 100
)

// skillFor returns the capability of the task that a message starts.
func (s *server) skillFor(ctx context.Context, in *sendParams) (string, error) {
	named, e := metadataString("skill", in.Message.Metadata, in.Metadata)
	if e != nil {
		return "", e
	}
	skill, err := named, error(nil)
	if named == "" || named == placeholderSkill {
		if skill, err = s.earlierSkill(ctx, in); err != nil {
			return "", err
		}
	}
	if _, _, bad := api.SplitCapability(skill); bad != nil {
		list, err := eligibility.SkillsOp.Call(ctx, s.table, eligibility.SkillQuery{FleetID: in.Tenant})
		switch {
		case err != nil:
			return "", err
		case skill != "":
			return "", problem.BadMessage.Errorf("metadata.skill %.80q must have the form action:target; %s", skill, listed(list.Names))
		case list.Default != "":
			skill = list.Default
		case len(list.Names) == 1 && !strings.HasPrefix(list.Names[0], "*"):
			skill = list.Names[0]
		default:
			return "", problem.SkillRequired.Errorf("the message needs metadata.skill; %s", listed(list.Names))
		}
	}
	if action, anyTarget := strings.CutSuffix(skill, ":*"); anyTarget {
		target, e := metadataString("target", in.Message.Metadata, in.Metadata)
		if e != nil {
			return "", e
		}
		skill = action + ":" + cmp.Or(target, defaultTarget)
	}
	return skill, nil
}

// earlierSkill returns the skill that a resent message got the first time, or else that of the last message in its
// context. It returns "" if there is neither.
func (s *server) earlierSkill(ctx context.Context, in *sendParams) (string, error) {
	m, fleet := in.Message, cmp.Or(in.Tenant, api.CallerOf(ctx).Fleet, api.DefaultFleet)
	page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{FleetID: fleet, IdempotencyKey: in.key})
	if err == nil && len(page.Tasks) == 0 && m.ContextID != "" {
		page, err = tasks.ListOp.Call(ctx, s.table, api.TaskFilter{FleetID: fleet, SessionID: m.ContextID, Last: contextDepth, Brief: true})
	}
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(page.Tasks, func(t api.Task) bool { return strings.HasPrefix(t.IdempotencyKey, a2awire.KeyPrefix) })
	if i < 0 { // the session was started through another API
		i = slices.IndexFunc(page.Tasks, func(t api.Task) bool { return t.ParentTaskID == "" && t.Role == "" })
	}
	if i >= 0 {
		return page.Tasks[i].Action + ":" + page.Tasks[i].Target, nil
	}
	t, ok, err := s.contextTask(ctx, fleet, m.ContextID)
	if !ok {
		return "", err
	}
	return t.Action + ":" + t.Target, nil
}

// contextTask returns the task without a session whose ID serves as the given context ID, if there is one.
func (s *server) contextTask(ctx context.Context, tenant, contextID string) (t api.Task, ok bool, err error) {
	if _, bad := ledger.ParseTaskID(contextID); bad != nil {
		return t, false, nil
	}
	t, err = s.taskOf(ctx, tenant, contextID)
	if e := problem.FromOrNil(err); e != nil && e.Retry == api.RetryNo {
		return t, false, nil // the context ID only looks like the ID of a task that the caller may see
	}
	return t, err == nil && t.SessionID == "", err
}

func listed(skills []string) string {
	if len(skills) == 0 {
		return "no agent is registered yet"
	}
	var names []string
	for _, name := range skills[:min(len(skills), maxSkills)] {
		names = append(names, text.Shown(name))
	}
	if more := len(skills) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return "the skills are " + strings.Join(names, ", ")
}

// unoffered returns an explanation if t is queued and no registered agent has its skill. The result others reports whether
// there are agents with other skills.
func (s *server) unoffered(ctx context.Context, t *api.Task) (why string, others bool) {
	if t.State != "ready" || t.SelfLeased {
		return "", false
	}
	skill := t.Action + ":" + t.Target
	list, err := eligibility.SkillsOp.Call(ctx, s.table, eligibility.SkillQuery{FleetID: t.FleetID, Wanted: skill})
	if err != nil || list.Offered {
		return "", false // on error, omit the explanation
	}
	return fmt.Sprintf("No agent has the skill %s; %s. The task stays queued until such an agent registers or the task is cancelled.", text.Shown(skill), listed(list.Names)), len(list.Names) > 0
}

// explained is like render, and adds a status message if no agent can run the task.
func (s *server) explained(ctx context.Context, t *api.Task, messages *int) *a2awire.Task {
	out := s.withHistory(ctx, t, messages)
	if why, _ := s.unoffered(ctx, t); why != "" {
		out.Status.Message = statusMessage(t, "no-agent", a2awire.TextPart(why))
	}
	return out
}
