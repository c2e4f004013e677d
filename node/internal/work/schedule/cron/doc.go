// Package cron computes the times of a cron expression in a time zone. Times are Unix seconds.
//
// # Clock changes
//
//   - A local time that a zone skips fires at the end of the gap, and one that it repeats fires the first time.
//   - An expression that matches every hour follows elapsed time instead: it fires in both repeated hours, and
//     makes up for no skipped one.
//
// The package embeds the time zone database, which is used if the system has none.
package cron
