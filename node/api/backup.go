package api

import "time"

// BackupReport is the outcome of one backup.
type BackupReport struct {
	StartedAt time.Time `json:"started_at" doc:"When the backup began, by the clock of the host that took it"`
	File      string    `json:"file,omitempty" doc:"Path of the file, or - for a stream"`
	Bytes     int64     `json:"bytes,omitempty" doc:"Size of the shards' data"`
	Error     string    `json:"error,omitempty" doc:"Why the backup failed; empty if it succeeded"`
}
