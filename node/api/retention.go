package api

import "time"

// Retention sets how long a fleet's tasks and their idempotency keys are kept after the tasks
// finish. Replaying a key returns the stored result, so a task with a key and the key itself are
// both kept for the longer of the two periods. For audit records, see [RecordRetention].
type Retention struct {
	FleetID     string     `json:"fleet_id,omitempty" doc:"* sets the default for fleets without their own retention"`
	TasksMillis int64      `json:"tasks_ms" doc:"1 minute to 100 years, or 0 to keep tasks forever"`
	KeysMillis  int64      `json:"keys_ms" doc:"Same range as tasks_ms"`
	By          string     `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	SetAt       *time.Time `json:"set_at,omitempty"`

	DeadLettersMillis     *int64 `json:"dead_letters_ms,omitempty" doc:"Same range as tasks_ms. If absent, dead letters keep the period that they would have without this setting, normally 14 days, or tasks_ms if that is longer"`
	DeadLettersKeptMillis *int64 `json:"dead_letters_kept_ms,omitempty" doc:"In a listing, the period that applies to dead letters; 0 means forever"`
	Warning               string `json:"warning,omitempty" doc:"Set if the setting shortens the period of dead letters without stating it"`

	ExtensionMillis          *int64 `json:"extension_ms,omitempty" doc:"The longest time for which a task's session or dependents keep it beyond its period: 0 (not at all) to 100 years. If absent, the stored value is kept. A setting that never had one follows *, or else has 30 days"`
	EffectiveExtensionMillis *int64 `json:"effective_extension_ms,omitempty" doc:"In a listing, the extension that applies"`
}

// RecordRetention sets how long a fleet's audit records stay in the journals before they are
// archived or deleted. A journal is truncated from the front, so a record stays until all earlier
// records in its shard have also expired.
type RecordRetention struct {
	FleetID       string     `json:"fleet_id,omitempty" doc:"* sets the default for fleets without their own retention and for records without a fleet"`
	RecordsMillis int64      `json:"records_ms" doc:"1 second to 100 years, or 0 to keep records forever"`
	NoArchive     bool       `json:"no_archive,omitempty" doc:"Delete expired records without archiving them"`
	By            string     `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	SetAt         *time.Time `json:"set_at,omitempty"`
}

// RetentionPage lists the configured retention settings by fleet.
type RetentionPage struct {
	Retentions    []Retention       `json:"retentions"`
	Records       []RecordRetention `json:"records,omitempty" doc:"Audit record retention; fleets without a setting keep their records forever"`
	DefaultMillis int64             `json:"default_ms" doc:"The responding node's default for fleets without a setting (--task-retention); 0 means forever"`

	DefaultDeadLettersMillis *int64 `json:"default_dead_letters_ms,omitempty" doc:"Like default_ms, for dead letters"`
	DefaultExtensionMillis   *int64 `json:"default_extension_ms,omitempty" doc:"The extension for sessions and dependents if no setting states one"`

	EffectKeysMillis int64 `json:"effect_keys_ms,omitempty" doc:"The responding node's minimum retention for keys of exactly_once tasks in every fleet (--effect-key-retention); absent means forever"`
}
