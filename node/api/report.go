package api

// ReportRequest selects the content of a compliance report.
type ReportRequest struct {
	Regulation string `json:"regulation,omitempty" doc:"A regulation, one of its articles or a rule pack, such as SOC 2 or GDPR Art. 17; default all"`
	Period     string `json:"period,omitempty" doc:"A year, month or day in UTC, such as 2026-11; default the current month"`
	FleetID    string `json:"fleet_id,omitempty" doc:"Default: all fleets that the caller may access"`
	Format     string `json:"format,omitempty" enum:"html,json" doc:"Default html"`
	Proofs     int    `json:"proofs,omitempty" doc:"Number of actions that include their audit records and inclusion proofs"`
}
