package metering

import (
	"net/http"
	"strings"
)

// Response headers that stand for fields of a usage object.
var (
	headerCounts = map[string]count{
		"X-Amzn-Bedrock-Input-Token-Count": inputTokens, "X-Amzn-Bedrock-Cache-Read-Input-Token-Count": cachedBeside,
		"X-Amzn-Bedrock-Output-Token-Count": outputTokens, "X-Amzn-Bedrock-Cache-Write-Input-Token-Count": writtenBeside,
		"X-Litellm-Response-Cost": costNano,
	}
	headerSettings = map[string]string{"X-Amzn-Bedrock-Service-Tier": "serviceTier", "X-Amzn-Bedrock-Performanceconfig-Latency": "speed"}
)

// readHeader reads the usage in the headers of a response. It ignores the counts of a stream, which precede
// its output, and zeros, which LiteLLM also sends for a model without a price.
func (r *response) readHeader(h http.Header) {
	for name := range h {
		if key, ok := headerSettings[name]; ok {
			r.usage.setting(key, &token{raw: []byte(h.Get(name))})
		} else if c, ok := headerCounts[name]; ok && strings.ContainsAny(h.Get(name), "123456789") && !strings.Contains(h.Get("Content-Type"), "stream") {
			r.usage.add(&r.usage.counts, c, &token{raw: []byte(h.Get(name))})
			r.reported, r.certain = true, true
		}
	}
}
