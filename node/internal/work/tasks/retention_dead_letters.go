package tasks

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// defaultDeadLetterMillis is the period of dead letters unless a setting states another.
const defaultDeadLetterMillis = int64(14 * 24 * time.Hour / time.Millisecond)

// longerPeriod and shorterPeriod compare periods, of which 0 means forever.
func longerPeriod(a, b int64) int64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

func shorterPeriod(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// deadLetterMillis returns the period of dead letters under a setting. One without a fleet is the node's own.
func (p *retentionPolicy) deadLetterMillis(x control.Retention) int64 {
	millis, stated := x.StatedDeadLetterMillis()
	switch {
	case stated:
		return millis
	case x.Fleet == "" && p.nodeDeadLetters != 0:
		return max(p.nodeDeadLetters, 0).Milliseconds()
	case x.Fleet == "" && p.preset:
		return longerPeriod(x.TaskMillis, defaultDeadLetterMillis)
	case x.DeadLetterMillis == control.DeadLettersLikeTasks:
		return x.TaskMillis
	}
	return longerPeriod(x.TaskMillis, p.inheritedDeadLetterMillis(x.Fleet))
}

// inheritedDeadLetterMillis returns the period that a fleet's dead letters have without its setting. A period that
// merely follows that of other tasks counts for at most the default.
func (p *retentionPolicy) inheritedDeadLetterMillis(fleet string) int64 {
	above := p.rest
	if fleet == control.EveryFleet {
		above = control.Retention{TaskMillis: p.nodeMillis}
	}
	if millis, stated := above.StatedDeadLetterMillis(); stated {
		return millis
	}
	if above.Fleet == "" && p.nodeDeadLetters != 0 {
		return p.deadLetterMillis(above)
	}
	return shorterPeriod(p.deadLetterMillis(above), defaultDeadLetterMillis)
}

// warnOfShortDeadLetterPeriod logs a warning if the node's task retention shortens the period of dead letters.
func (n *Tasks) warnOfShortDeadLetterPeriod() {
	period := n.Cfg.TaskRetention
	applies := !n.Cfg.DefaultRetention && n.Cfg.DeadLetterRetention == 0
	if applies && period > 0 && period.Milliseconds() < defaultDeadLetterMillis {
		n.Cfg.Logger.Warn("--task-retention also deletes dead letters, which otherwise stay for 14 days; to keep them, add --dead-letter-retention 336h",
			"layer", "L1", "retention", period)
	}
}

// keepDeadLetter is keep for a dead letter.
func (p *retentionPolicy) keepDeadLetter(t *task.Task) int64 {
	x := p.settingOf(t.Spec.Fleet)
	millis := p.deadLetterMillis(x)
	_, stated := x.StatedDeadLetterMillis()
	stated = stated || x.Fleet == "" && p.nodeDeadLetters != 0
	generated := strings.HasPrefix(shard.PlainKey(t.Spec.Key), generatedKeyPrefix) // nobody submits it again
	if deduplicates(t) && (!stated || !generated) {
		millis = longerPeriod(millis, x.KeyMillis)
	}
	return p.withClockJumps(millis)
}

// deadLetterExtension returns how many milliseconds longer than its other tasks a fleet keeps a dead letter.
func (p *retentionPolicy) deadLetterExtension(fleet string) int64 {
	others := p.ofFleet(fleet, false)
	keep := p.withClockJumps(p.deadLetterMillis(p.settingOf(fleet)))
	switch {
	case others == 0 || p.pruning != nil:
		return 0
	case keep == 0:
		return control.MaxRetentionMillis
	}
	return max(keep-others, 0)
}

func (p *retentionPolicy) render(x control.Retention) api.Retention {
	out := api.Retention{FleetID: x.Fleet, TasksMillis: x.TaskMillis, KeysMillis: x.KeyMillis, By: x.By, SetAt: spec.TimePtr(x.SetMillis),
		DeadLettersKeptMillis: new(p.deadLetterMillis(x)), EffectiveExtensionMillis: new(p.extensionMillis(x.Fleet))}
	if millis, stated := x.StatedDeadLetterMillis(); stated {
		out.DeadLettersMillis = &millis
	}
	if millis, stated := x.StatedExtensionMillis(); stated {
		out.ExtensionMillis = &millis
	}
	return out
}

// deadLetterSetting returns the [control.Retention].DeadLetterMillis of a request, and a warning if an unfinished upgrade
// makes the request shorten the period of dead letters.
func (n *Tasks) deadLetterSetting(ctx context.Context, in *api.Retention) (millis int64, warning string, _ error) {
	switch stated := in.DeadLettersMillis; {
	case stated == nil:
	case *stated < 0:
		return 0, "", problem.RetentionInvalid.Errorf("the retention of dead letters is %d ms", *stated).WithHint("%s", periodHint)
	case *stated == 0:
		return control.DeadLettersForever, "", n.RequireFormat(ctx, ledger.Format6, "a retention for dead letters")
	default:
		return *stated, "", n.RequireFormat(ctx, ledger.Format6, "a retention for dead letters")
	}
	if n.FormatOf(spec.ControlShard) >= ledger.Format6 {
		return control.DeadLettersUnstated, "", nil
	}
	p := n.retentionPolicy()
	before := shorterPeriod(p.deadLetterMillis(p.settingOf(in.FleetID)), defaultDeadLetterMillis)
	if shorterPeriod(before, in.TasksMillis) != before {
		warning = fmt.Sprintf("this setting also deletes dead letters after %v, because the upgrade to ledger format 6 has not finished; afterwards, run `quorate ledger retention --fleet '%s' --dead-letters 336h`",
			time.Duration(in.TasksMillis)*time.Millisecond, in.FleetID)
	}
	return control.DeadLettersLikeTasks, warning, nil
}
