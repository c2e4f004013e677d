//go:build e2e

package advicetest_test

import (
	"regexp"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
)

func init() {
	settingCases = append(settingCases, adviceCase{"times that a restore skipped", single, skippedTimes},
		adviceCase{"times that the lost cluster never ran", single, allSkippedTimes})
}

func restoreAfterThreeTimes(o *operator) {
	o.ok(o.Admin.PutSchedule(o.ctx, api.Schedule{Name: "payroll", Cron: "@every 1m", Overlap: "allow", Task: job}))
	backup := o.Backup()
	o.Advance(3 * time.Minute)
	o.Restore(node.RestoreConfig{Backup: backup})
	o.warned("schedules")
}

func allSkippedTimes(o *operator) {
	restoreAfterThreeTimes(o)
	o.confirm("schedule trigger payroll --fleet default --skipped")
	o.take("run", "job").complete("1")
	o.cured("schedules")
}

func skippedTimes(o *operator) {
	restoreAfterThreeTimes(o)
	first := regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:]+Z`).FindString(o.advice)
	o.follow("schedule trigger", "TIME", first)
	o.take("run", "job").complete("1")
	o.follow("schedule dismiss")
	o.cured("schedules")
}
