package metering

// Kinds of media whose tokens can have their own prices.
const (
	audio = iota
	image
	numMedia
)

// usage is the token usage of a call in one form for all providers.
type usage struct {
	in, cacheRead, cacheWrite, cacheWrite1h uint64 // disjoint parts of the prompt
	toolIn                                  uint64 // input from the provider's tools, beside the prompt
	out                                     uint64
	reasoning                               uint64                                        // part of out
	media                                   [numMedia]struct{ in, out, cacheRead uint64 } // parts of the fields with these names
	searches, requests                      uint64
	audioMillis                             uint64 // of a model that is billed by duration
	inconsistent                            bool   // the reported counts do not add up
}

func (u *usage) input() uint64 { return u.in + u.cacheRead + u.cacheWrite + u.cacheWrite1h + u.toolIn }

// count is a number in a provider's usage object.
type count uint8

const (
	unknownCount count = iota // may change the price
	ignored                   // does not
	listed                    // of an element of a list, whose label selects the count
	promptTokens              // all of the prompt
	inputTokens               // all of it for OpenAI, the uncached part for Anthropic
	cachedWithin              // cache reads and writes that inputTokens includes
	writtenWithin
	cachedBeside // and those that it does not
	writtenBeside
	written5m
	written1h
	toolTokensIn
	outputTokens
	reasoningWithin
	reasoningBeside
	totalTokens
	searches
	audioMillis
	costNano
	upstreamNano // what the provider behind a router bills
	audioIn      // each audio count is followed by the one for images
	imageIn
	audioOut
	imageOut
	audioCached
	imageCached
	numCounts
)

// counts holds a usage object as the provider reports it. Streams report cumulative values, so each
// count keeps its largest one.
type counts [numCounts]uint64

// topCounts are the members of a usage object.
var topCounts = map[string]count{
	"prompt_tokens": promptTokens, "promptTokenCount": promptTokens, "total_input_tokens": promptTokens, "input_tokens": inputTokens,
	"cachedContentTokenCount": cachedWithin, "total_cached_tokens": cachedWithin, "prompt_cache_hit_tokens": cachedWithin,
	"cache_read_input_tokens": cachedBeside, "cache_creation_input_tokens": writtenBeside,
	"toolUsePromptTokenCount": toolTokensIn, "total_tool_use_tokens": toolTokensIn,
	"completion_tokens": outputTokens, "output_tokens": outputTokens, "candidatesTokenCount": outputTokens, "total_output_tokens": outputTokens,
	"thoughtsTokenCount": reasoningBeside, "total_thought_tokens": reasoningBeside,
	"total_tokens": totalTokens, "totalTokenCount": totalTokens, "cached_tokens": cachedWithin, "cost": costNano, "seconds": audioMillis,
	"prompt_cache_miss_tokens": ignored, "queue_time": ignored, "prompt_time": ignored, "completion_time": ignored, "total_time": ignored,
	"latency_checkpoint": ignored, "toolUsePromptTokensDetails": ignored, "tool_use_tokens_by_modality": ignored,
	"initialPromptTokenCount": ignored, "initial_input_tokens": ignored,
	// Bedrock
	"inputTokens": inputTokens, "outputTokens": outputTokens, "cacheReadInputTokens": cachedBeside, "cacheWriteInputTokens": writtenBeside,
	"inputTokenCount": inputTokens, "outputTokenCount": outputTokens, "cacheReadInputTokenCount": cachedBeside, "cacheWriteInputTokenCount": writtenBeside,
	"totalTokens": totalTokens, "invocationLatency": ignored, "firstByteLatency": ignored,
}

var (
	inputDetails = map[string]count{"cached_tokens": cachedWithin, "cache_write_tokens": writtenWithin, "cache_creation_tokens": writtenWithin,
		"audio_tokens": audioIn, "image_tokens": imageIn, "text_tokens": ignored}
	outputDetails = map[string]count{"reasoning_tokens": reasoningWithin, "audio_tokens": audioOut, "image_tokens": imageOut,
		"thinking_tokens": reasoningWithin, "text_tokens": ignored, "accepted_prediction_tokens": ignored, "rejected_prediction_tokens": ignored}
	cacheDetails = map[string]count{"ephemeral_5m_input_tokens": written5m, "ephemeral_1h_input_tokens": written1h}
)

// nestedCounts are the members of the objects inside a usage object.
var nestedCounts = map[string]map[string]count{
	"prompt_tokens_details": inputDetails, "input_tokens_details": inputDetails, "input_token_details": inputDetails,
	"completion_tokens_details": outputDetails, "output_tokens_details": outputDetails,
	"cache_creation": cacheDetails, "cache_creation_token_details": cacheDetails, "cache_write_tokens_details": {"ttl_30m_tokens": ignored},
	"server_tool_use": {"web_search_requests": searches, "web_fetch_requests": ignored},
	"cost":            {"total_cost": costNano}, "cost_details": {"upstream_inference_cost": upstreamNano},
	"": {"tokenCount": listed, "tokens": listed, "inputTokens": listed},
}

// countLists are lists of labelled counts: Google's by modality, and Bedrock's by cache lifetime. Each has the count
// of its first label.
var countLists = map[string]count{
	"promptTokensDetails": audioIn, "candidatesTokensDetails": audioOut, "cacheTokensDetails": audioCached,
	"input_tokens_by_modality": audioIn, "output_tokens_by_modality": audioOut, "cached_tokens_by_modality": audioCached, "cacheDetails": written5m,
}

// labels are offsets from the first count of a list. Other modalities cost the same as text.
var labels = map[string]count{"AUDIO": audio, "audio": audio, "IMAGE": image, "image": image, "5m": 0, "1h": 1}

func (c *counts) usage() usage {
	u := usage{cacheRead: max(c[cachedWithin], c[cachedBeside]), cacheWrite1h: c[written1h], toolIn: c[toolTokensIn],
		out: c[outputTokens] + c[reasoningBeside], reasoning: c[reasoningWithin] + c[reasoningBeside], searches: c[searches], audioMillis: c[audioMillis]}
	written := max(c[writtenWithin], c[writtenBeside], c[written5m]+c[written1h])
	u.cacheWrite = written - u.cacheWrite1h
	switch prompt := c[promptTokens]; {
	case prompt == 0:
		u.in = c[inputTokens] - min(c[inputTokens], c[cachedWithin]+c[writtenWithin])
	case prompt >= u.cacheRead+written:
		u.in = prompt - u.cacheRead - written
	case prompt >= u.cacheRead: // a gateway that leaves out cache writes
		u.in = prompt - u.cacheRead
	default:
		u.in = prompt
	}
	sum, total, beside := u.input()+u.out, c[totalTokens], c[cachedBeside]+c[writtenBeside]
	switch rest := total - min(total, sum); {
	case rest == 0: // a total may leave out what is counted beside the prompt
		u.inconsistent = total > 0 && total < sum && total != sum-beside-u.toolIn
	case sum == 0, rest != u.reasoning && (rest == beside || rest == written): // only a total, or a prompt without its cached part
		u.in += rest
	default: // some origins of chat completions count reasoning only in the total
		u.out += rest
		u.inconsistent = rest != u.reasoning && (c[promptTokens] == 0 || u.reasoning > 0 || rest == u.cacheRead)
	}
	u.inconsistent = u.inconsistent || u.reasoning > u.out || c[cachedWithin] > max(c[promptTokens], c[inputTokens], beside)
	for kind := range count(numMedia) {
		m := &u.media[kind]
		m.cacheRead, m.out = c[audioCached+kind], c[audioOut+kind]
		m.in = c[audioIn+kind] - min(c[audioIn+kind], m.cacheRead)
	}
	return u
}

// maxIterations limits the iterations that are priced separately. Further ones are added to the last.
const maxIterations = 64

// iteration is one of the model calls that Anthropic makes for a request, such as a compaction.
type iteration struct {
	counts
	model string
	extra bool // the top-level counts do not include it

	fallback bool // another model has refused the request, and this one has answered
}

// usageReader reads the usage objects of a response.
type usageReader struct {
	counts
	iterations  []iteration
	has         [numCounts]bool // the count was present, even if it was zero
	tier, speed string
	hasTier     bool
	ownKey      bool // a router used the customer's key, so its cost is only its fee
	unknown     bool // a field or tool that may change the price was not understood

	depth    int   // of the usage object that is being read; zero outside one
	label    count // of the current element of a list
	labelled bool
}

func (u *usageReader) inIteration(s *scanner) bool {
	return s.depth >= u.depth+2 && s.keyAt(u.depth+1).is("iterations") && len(u.iterations) > 0
}

func (u *usageReader) open(s *scanner) {
	switch {
	case s.depth == u.depth && s.key.is("iterations"):
		u.iterations = u.iterations[:0]
	case s.depth == u.depth+1 && s.keyAt(s.depth).is("iterations"):
		u.iterations = append(u.iterations, iteration{})
	}
	u.labelled, u.counts[listed] = false, 0
}

func (u *usageReader) close(s *scanner) {
	if s.depth != u.depth+2 {
		return
	}
	if c, ok := countLists[string(s.keyAt(u.depth+1).text())]; !ok {
		u.unknown = u.unknown || u.counts[listed] > 0
	} else if u.labelled {
		u.counts[c+u.label] = max(u.counts[c+u.label], u.counts[listed])
	}
	if n := len(u.iterations); n > maxIterations {
		last := &u.iterations[n-2]
		for c, tokens := range u.iterations[n-1].counts {
			last.counts[c] = min(last.counts[c]+tokens, maxTokens)
		}
		u.iterations = u.iterations[:n-1]
	}
}

func (u *usageReader) value(s *scanner) {
	into, depth, t := &u.counts, u.depth, &s.token
	var it *iteration
	if u.inIteration(s) {
		it = &u.iterations[len(u.iterations)-1]
		into, depth = &it.counts, depth+2
	}
	switch key := s.key.text(); {
	case t.null() || topCounts[string(s.keyAt(depth+1).text())] == ignored:
	case it != nil && s.key.is("type"):
		it.extra = t.is("compaction") || t.is("advisor_message")
		it.fallback = t.is("fallback_message")
		u.unknown = u.unknown || !it.extra && !it.fallback && !t.is("message")
	case it != nil && s.key.is("model"):
		it.model = cleanModel(string(t.text()))
	case u.setting(string(key), t):
	case s.depth == depth:
		u.add(into, topCounts[string(key)], t)
	default:
		u.add(into, nestedCounts[string(s.keyAt(s.depth).text())][string(key)], t)
	}
}

// add reads a count. One that is unknown or invalid is harmless only if it is zero, false or empty.
func (u *usageReader) add(into *counts, c count, t *token) {
	scale, limit := 1.0, float64(maxTokens)
	if c == costNano || c == upstreamNano || c == unknownCount {
		scale, limit = 1e9, maxNano
	} else if c == audioMillis {
		scale = 1000
	}
	n, ok := t.number(scale, limit)
	into[c], u.has[c] = max(into[c], n), u.has[c] || ok
	u.unknown = u.unknown || c == unknownCount && n > 0 || !ok && c != ignored && !t.is("false") && !t.is("")
}

// setting reads a field that is not a count, and reports whether it knows the key.
func (u *usageReader) setting(key string, t *token) bool {
	switch key {
	case "modality", "ttl":
		u.label, u.labelled = labels[string(t.text())]
		u.unknown = u.unknown || key == "ttl" && !u.labelled
	case "service_tier", "serviceTier", "trafficType":
		u.tier, u.hasTier = tierOf(t), true
	case "speed", "performanceConfig":
		u.speed = tierOf(t)
	case "inference_geo":
		u.unknown = u.unknown || !t.is("global") && !t.is("not_available") && !t.is("")
	case "is_byok":
		u.ownKey = t.is("true")
	default:
		return key == "type" && (t.is("tokens") || t.is("duration"))
	}
	return true
}
