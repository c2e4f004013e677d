package api

// Blueprint is a tested combination of model, harness and hardware, in the Works With Agents
// format.
type Blueprint struct {
	ID             string    `json:"id"`
	FleetID        string    `json:"fleet_id,omitempty" doc:"Fleet of the token that submitted it; empty for a blueprint that all fleets see"`
	Name           string    `json:"name"`
	Model          string    `json:"model"`
	ModelFamily    string    `json:"model_family,omitempty"`
	ModelSizeB     float64   `json:"model_size_b,omitempty" doc:"Billions of parameters"`
	Harness        string    `json:"harness,omitempty"`
	OS             []string  `json:"os" doc:"For example linux, macos"`
	GPU            []string  `json:"gpu,omitempty" doc:"Supported GPUs; empty if no GPU is needed"`
	MinRAM         float64   `json:"min_ram_gb,omitempty"`
	RecommendedRAM float64   `json:"recommended_ram_gb,omitempty"`
	MinDisk        float64   `json:"min_disk_gb,omitempty"`
	ContextLength  int       `json:"context_length,omitempty"`
	Quantization   string    `json:"quantization,omitempty"`
	AvailableSizes []float64 `json:"available_sizes,omitempty" doc:"Sizes available in the model family, in billions of parameters"`
	Skills         []string  `json:"skills,omitempty"`
	Pitfalls       []string  `json:"pitfalls,omitempty"`
	SetupScript    string    `json:"setup_script,omitempty"`
	ConfigSnippet  string    `json:"config_snippet,omitempty"`
	TokensPerSec   float64   `json:"tokens_per_sec,omitempty" doc:"Throughput claimed by the submitter"`
	Verified       bool      `json:"verified"`
	VerifiedBy     string    `json:"verified_by,omitempty"`
	VerifiedDate   string    `json:"verified_date,omitempty"`
	VerifiedSystem string    `json:"verified_system,omitempty"`

	TokensPerSecText string `json:"tokens_per_sec_text,omitempty" doc:"The claim as written, if it was text such as 25-35; tokens_per_sec is then its leading number"`

	Checks []BlueprintCheck `json:"checks,omitempty" doc:"Commands that test a host. They run only where the host's owner has allowed them"`
	Runs   []BlueprintRun   `json:"runs,omitempty" doc:"Latest verifications by an agent, newest first"`

	Measured *BlueprintMeasure `json:"measured,omitempty" doc:"Results of this cluster's agents whose manifests name the blueprint"`
	Body     string            `json:"body,omitempty" doc:"Markdown body of the blueprint; omitted in lists"`
}

// BlueprintMeasure summarizes the evidence of the agents that run a blueprint. Old outcomes have less weight.
type BlueprintMeasure struct {
	Agents    int     `json:"agents"`
	Completed uint64  `json:"completed"`
	Failed    uint64  `json:"failed" doc:"Includes lost leases and wrong answers"`
	Success   float64 `json:"success_rate"`
}

// BlueprintList lists blueprints, sorted by ID.
type BlueprintList struct {
	Blueprints []Blueprint `json:"blueprints"`
	Count      int         `json:"count"`
	Version    string      `json:"version" doc:"Changes whenever the list changes"`
	Updated    string      `json:"updated,omitempty"`
}

// BlueprintVersion identifies the current version of the blueprint list.
type BlueprintVersion struct {
	Version string `json:"version"`
	Updated string `json:"updated,omitempty"`
	Count   int    `json:"count"`
}

// NewBlueprint is a request to submit a blueprint, as Markdown with YAML front matter.
type NewBlueprint struct {
	Content string `json:"content"`
}

// SubmittedBlueprint is the response to [NewBlueprint].
type SubmittedBlueprint struct {
	Status string `json:"status" enum:"submitted"`
	ID     string `json:"id"`
}

// BlueprintTrial is a request to mark a blueprint as verified.
type BlueprintTrial struct {
	System string `json:"verified_system,omitempty" doc:"Free-text description of the system that it was tested on"`
	TaskID string `json:"task_id,omitempty" doc:"A completed check-blueprint task. The cluster records its result, and verifies the blueprint only if every check passed"`
}

// BlueprintSystem describes the machine that an agent would run on.
type BlueprintSystem struct {
	OS   string  `json:"os"`
	RAM  float64 `json:"ram_gb"`
	GPU  string  `json:"gpu,omitempty"`
	Disk float64 `json:"disk_gb,omitempty"`
}

// BlueprintMatch lists the blueprints that fit a system.
type BlueprintMatch struct {
	Matches      []BlueprintFit       `json:"matches" doc:"Best match first"`
	Insufficient []BlueprintFit       `json:"insufficient"`
	Suggestions  BlueprintSuggestions `json:"suggestions"`
	System       BlueprintSystem      `json:"system"`
	Count        int                  `json:"count"`
	Version      string               `json:"version"`
}

// BlueprintSuggestions lists other sizes in the same model families, up to three per list.
type BlueprintSuggestions struct {
	Upgrades   []BlueprintSize `json:"upgrades" doc:"Larger models that the system could also run"`
	Downgrades []BlueprintSize `json:"downgrades" doc:"Smaller alternatives to models that do not fit"`
}

// BlueprintFit is a blueprint and how well it fits a system.
type BlueprintFit struct {
	Blueprint
	Fit string `json:"fit" enum:"optimal,compatible,minimal,insufficient_ram,insufficient_disk"`
}

// BlueprintSize is another size of a blueprint's model.
type BlueprintSize struct {
	ID     string  `json:"id"`
	Family string  `json:"model_family"`
	SizeB  float64 `json:"model_size_b"`
}
