package api

// Blueprint is a combination of model, harness and hardware that somebody has tried, as Works
// With Agents publishes them.
type Blueprint struct {
	ID             string    `json:"id"`
	Name           string    `json:"name"`
	Model          string    `json:"model"`
	ModelFamily    string    `json:"model_family,omitempty"`
	ModelSizeB     float64   `json:"model_size_b,omitempty" doc:"Billions of parameters"`
	Harness        string    `json:"harness,omitempty"`
	OS             []string  `json:"os" doc:"For example linux, macos"`
	GPU            []string  `json:"gpu,omitempty" doc:"Any of these; none: it needs none"`
	MinRAM         float64   `json:"min_ram_gb,omitempty"`
	RecommendedRAM float64   `json:"recommended_ram_gb,omitempty"`
	MinDisk        float64   `json:"min_disk_gb,omitempty"`
	ContextLength  int       `json:"context_length,omitempty"`
	Quantization   string    `json:"quantization,omitempty"`
	AvailableSizes []float64 `json:"available_sizes,omitempty" doc:"Of the model's family, in billions of parameters"`
	Skills         []string  `json:"skills,omitempty"`
	Pitfalls       []string  `json:"pitfalls,omitempty"`
	SetupScript    string    `json:"setup_script,omitempty"`
	ConfigSnippet  string    `json:"config_snippet,omitempty"`
	TokensPerSec   float64   `json:"tokens_per_sec,omitempty" doc:"The claim of who submitted it"`
	Verified       bool      `json:"verified"`
	VerifiedBy     string    `json:"verified_by,omitempty"`
	VerifiedDate   string    `json:"verified_date,omitempty"`
	VerifiedSystem string    `json:"verified_system,omitempty"`

	TokensPerSecText string `json:"tokens_per_sec_text,omitempty" doc:"The claim as written, if it was text such as 25-35; tokens_per_sec is then its leading number"`

	Measured *BlueprintMeasure `json:"measured,omitempty" doc:"What agents here came to whose manifests name it"`
	Body     string            `json:"body,omitempty" doc:"What the text says besides, in Markdown. Lists leave it out"`
}

// BlueprintMeasure is what agents of a blueprint came to.
type BlueprintMeasure struct {
	Agents    int     `json:"agents"`
	Completed uint64  `json:"completed"`
	Failed    uint64  `json:"failed" doc:"Lost leases included"`
	Success   float64 `json:"success_rate"`
}

// BlueprintList has blueprints by ID.
type BlueprintList struct {
	Blueprints []Blueprint `json:"blueprints"`
	Count      int         `json:"count"`
	Version    string      `json:"version" doc:"Another one when anything changed"`
	Updated    string      `json:"updated,omitempty"`
}

// BlueprintVersion tells whether a list is still the newest.
type BlueprintVersion struct {
	Version string `json:"version"`
	Updated string `json:"updated,omitempty"`
	Count   int    `json:"count"`
}

// NewBlueprint is the text of one: Markdown, with its fields as YAML between two lines of ---.
type NewBlueprint struct {
	Content string `json:"content"`
}

// SubmittedBlueprint answers it.
type SubmittedBlueprint struct {
	Status string `json:"status" enum:"submitted"`
	ID     string `json:"id"`
}

// BlueprintTrial says where a blueprint was tried.
type BlueprintTrial struct {
	System string `json:"verified_system" doc:"For people"`
}

// BlueprintSystem is what an agent would run on.
type BlueprintSystem struct {
	OS   string  `json:"os"`
	RAM  float64 `json:"ram_gb"`
	GPU  string  `json:"gpu,omitempty"`
	Disk float64 `json:"disk_gb,omitempty"`
}

// BlueprintMatch says which blueprints fit a system.
type BlueprintMatch struct {
	Matches      []BlueprintFit       `json:"matches" doc:"The best first"`
	Insufficient []BlueprintFit       `json:"insufficient"`
	Suggestions  BlueprintSuggestions `json:"suggestions"`
	System       BlueprintSystem      `json:"system"`
	Count        int                  `json:"count"`
	Version      string               `json:"version"`
}

// BlueprintSuggestions are other sizes of the same families, three at most of a kind.
type BlueprintSuggestions struct {
	Upgrades   []BlueprintSize `json:"upgrades" doc:"What the system could run as well"`
	Downgrades []BlueprintSize `json:"downgrades" doc:"What it could run instead of what does not fit"`
}

// BlueprintFit is how one fits.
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
