package api

// Sources of a model's price, in order of precedence.
const (
	PriceFromRule     = "rule"     // the credential's prices
	PriceFromTable    = "table"    // the credential's price table
	PriceFromBuiltIn  = "built_in" // the table that presets carry
	PriceFromFallback = "fallback" // the model has no price
)

// ModelPrice is the price that applies to a model when it is called with a credential.
type ModelPrice struct {
	Credential string       `json:"credential"`
	Model      string       `json:"model"`
	Source     string       `json:"source" enum:"rule,table,built_in,fallback"`
	Rule       string       `json:"rule" doc:"The matching entry, in the syntax of a credential's prices"`
	Rates      []TokenRates `json:"rates" doc:"The first element holds the standard prices"`
	BuiltIn    string       `json:"built_in_prices,omitempty" doc:"Date and origin of the built-in table, if it is the source"`
	Warning    string       `json:"warning,omitempty" doc:"Set if the model has no price"`
}

// TokenRates are prices per million tokens.
type TokenRates struct {
	ServiceTier  string  `json:"service_tier,omitempty" enum:"batch,flex,priority,fast,ultrafast,scale"`
	AboveTokens  uint64  `json:"above_tokens,omitempty" doc:"The rates apply to all tokens of a call whose prompt is longer than this"`
	Input        float64 `json:"input"`
	Output       float64 `json:"output"`
	CacheRead    float64 `json:"cache_read"`
	CacheWrite   float64 `json:"cache_write"`
	CacheWrite1h float64 `json:"cache_write_1h"`
}
