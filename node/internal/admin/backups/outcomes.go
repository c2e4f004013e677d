package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	// maxTextBytes limits a report's file name and error; longer ones are cut.
	maxTextBytes = 1 << 10
	// overdueIntervals is the age of the newest backup, in intervals, at which the health check warns.
	overdueIntervals = 2
	// failureKept is how long the failure of a schedule counts. A schedule that still exists and still
	// fails reports again within maxRetry.
	failureKept = 3 * maxRetry
)

// outcome is a stored report. It may only gain fields.
type outcome struct {
	api.BackupReport
	Node     string        `json:"node,omitempty"` // whose schedule took the backup; empty for any other
	Interval time.Duration `json:"interval,omitempty"`
	Request  uint64        `json:"request"`           // random, so that equal reports are distinct
	Warning  string        `json:"warning,omitempty"` // what a successful backup may lack
}

// omitsPayloadsWarning is stored in outcomes and in the audit log, and older clients search the health check for it, so
// it must not change.
const omitsPayloadsWarning = "it omits damaged payloads, so keep an earlier backup"

// warningCode returns the code of the health check that shows an outcome's warning, or "".
func warningCode(warning string) string {
	if strings.Contains(warning, omitsPayloadsWarning) {
		return api.CheckCodeBackupOmitsPayloads
	}
	return ""
}

func cut(s string) string { return spec.Truncate(strings.ToValidUTF8(s, "?"), maxTextBytes) }

// Record stores the outcome of a backup that the caller took.
func (s *Service) Record(ctx context.Context, r api.BackupReport) error {
	if r.Bytes < 0 || r.StartedAt.IsZero() {
		return problem.BadParameter.Errorf("a report needs started_at, and bytes must not be negative")
	}
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	o := s.note(outcome{BackupReport: r}, by)
	return s.store(ctx, o, by)
}

// note logs an outcome, and returns it in the form to store.
func (s *Service) note(o outcome, by string) outcome {
	o.File, o.Error, o.Request = cut(o.File), cut(o.Error), s.Random()
	if o.Error != "" {
		s.Cfg.Logger.Error("backup failed", "layer", "L5", "by", by, "file", o.File, "error", o.Error)
	} else {
		o.Warning = s.omittedSince(o.StartedAt)
		s.Cfg.Logger.Info("backup complete", "layer", "L5", "by", by, "file", o.File, "bytes", o.Bytes)
	}
	return o
}

func (s *Service) store(ctx context.Context, o outcome, by string) (err error) {
	c := &control.BackupReport{Name: "succeeded/" + o.Node, Request: o.Request, By: by, Failed: o.Error != "", Detail: fmt.Sprintf("%s, %d bytes", o.File, o.Bytes)}
	if c.Failed {
		c.Name, c.Detail = "failed/"+o.Node, o.Error
	} else if o.Warning != "" {
		c.Detail += "; " + o.Warning
	}
	if c.JSON, err = json.Marshal(o); err != nil {
		return problem.BadParameter.Errorf("backup report: %v", err)
	}
	if err := s.RequireFormat(ctx, ledger.Format3, "recording a backup"); err != nil {
		return err
	}
	return s.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
		return problem.RefusedResource(control.ResourceID{Kind: control.BackupResource, Name: c.Name}, o)
	})
}

// summary is the state of the cluster's backups.
type summary struct {
	success, failure resource.Item[outcome] // the latest of each; zero if there is none
	failing          []resource.Item[outcome]
}

// summarize orders outcomes by their revisions, which do not depend on a clock.
func summarize(all []resource.Item[outcome], now time.Time) (v summary) {
	for _, x := range all {
		latest := &v.success
		if x.Value.Error != "" {
			latest = &v.failure
		}
		if x.Revision > latest.Revision {
			*latest = x
		}
		repairs := func(y resource.Item[outcome]) bool {
			return y.Value.Error == "" && y.Revision > x.Revision && (x.Value.Node == "" || y.Value.Node == x.Value.Node)
		}
		if x.Value.Error != "" && !slices.ContainsFunc(all, repairs) && (x.Value.Node == "" || now.Sub(x.UpdatedAt).Abs() < failureKept) {
			v.failing = append(v.failing, x)
		}
	}
	return v
}

func (s *Service) now() time.Time { return spec.TimeOf(s.LedgerMillis()) }

func (s *Service) summary() summary { return summarize(*s.outcomes.Load(), s.now()) }

// failures describes the failures that no later backup has repaired. If here is true, it omits the
// schedules of other nodes.
func (s *Service) failures(here bool) (list []string) {
	if own := s.failure.Load(); own != nil {
		list = append(list, fmt.Sprintf("the scheduled backup on %s failed: %s", s.ID.NodeID, *own))
	}
	for _, x := range s.summary().failing {
		if x.Value.Node == "" {
			list = append(list, fmt.Sprintf("the backup by %s failed: %s", x.By, x.Value.Error))
		} else if x.Value.Node != s.ID.NodeID && !here {
			list = append(list, fmt.Sprintf("the scheduled backup on %s failed: %s", x.Value.Node, x.Value.Error))
		}
	}
	return list
}

// interval returns the interval of the latest scheduled backup, or of this node's schedule, or 0.
func (s *Service) interval() time.Duration {
	return cmp.Or(s.summary().success.Value.Interval, s.schedule.Interval)
}

func (s *Service) gauges() []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	unix := func(x resource.Item[outcome]) float64 {
		if x.Revision == 0 {
			return 0
		}
		return float64(x.UpdatedAt.Unix())
	}
	return []prometheus.Collector{
		gauge("quorate_l5_backup_last_success_timestamp_seconds", "Unix time of the cluster's last successful backup; 0 if there was none.", func() float64 { return unix(s.summary().success) }),
		gauge("quorate_l5_backup_age_seconds", "Age of the cluster's last successful backup, in ledger time; 0 if there was none.", func() float64 {
			if last := s.summary().success; last.Revision != 0 {
				return s.now().Sub(last.UpdatedAt).Abs().Seconds()
			}
			return 0
		}),
		gauge("quorate_l5_backup_last_failure_timestamp_seconds", "Unix time of the cluster's last failed backup; 0 if there was none.", func() float64 { return unix(s.summary().failure) }),
		gauge("quorate_l5_backup_last_size_bytes", "Size of the last successful backup.", func() float64 { return float64(s.summary().success.Value.Bytes) }),
		gauge("quorate_l5_backup_interval_seconds", "Interval of the backup schedule; 0 if there is none.", func() float64 { return s.interval().Seconds() }),
		gauge("quorate_l5_backup_failing", "1 if this node's last scheduled backup failed, or the cluster's last backup was a manual one that failed.", func() float64 { return float64(min(len(s.failures(true)), 1)) }),
	}
}

// Check reports failed, incomplete and overdue backups.
func (s *Service) Check(_ context.Context, add route.AddCheck) {
	const name, hint = "backups", "start a node with --backup-dir, or run quorate backup FILE"
	last, failures := s.summary().success, s.failures(false)
	age := s.now().Sub(last.UpdatedAt).Round(time.Second)
	newest := fmt.Sprintf("the last backup is %v old: %s", age, last.Value.File)
	if last.Value.Node != "" {
		newest += " on " + last.Value.Node
	} else if last.Revision == 0 {
		newest = "no backup has been recorded"
	}
	warning := cmp.Or(s.omittedSince(last.Value.StartedAt), last.Value.Warning) // another node may have received the report
	switch {
	case len(failures) > 0:
		add(route.LayerCoordination, name, route.CheckWarn, "fix the cause; a schedule retries by itself, and keeps the earlier backups", "%s; %s", strings.Join(failures, "; "), newest)
	case warning != "":
		add.About(route.Subject{Code: warningCode(warning)})(route.LayerCoordination, name, route.CheckWarn, "fix the cause, and take another backup", "%s; %s", newest, warning)
	case last.Revision == 0:
		add(route.LayerCoordination, name, route.CheckOff, "", "%s; %s", newest, hint)
	case age.Abs() > max(overdueIntervals*cmp.Or(s.interval(), DefaultInterval), time.Minute):
		add(route.LayerCoordination, name, route.CheckWarn, hint, "%s", newest)
	default:
		add(route.LayerCoordination, name, route.CheckOK, "", "%s", newest)
	}
}
