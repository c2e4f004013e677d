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
}

func (u *usage) input() uint64 { return u.in + u.cacheRead + u.cacheWrite + u.cacheWrite1h + u.toolIn }

// count is a number in a provider's usage object.
type count uint8

const (
	ignored      count = iota
	promptTokens       // all of the prompt
	inputTokens        // all of it for OpenAI, the uncached part for Anthropic
	cachedWithin       // cache reads and writes that inputTokens includes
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
	codeExecutions
	costNano
	audioIn // each audio count is followed by the one for images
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
	"total_tokens": totalTokens, "cost": costNano,
}

var (
	inputDetails = map[string]count{"cached_tokens": cachedWithin, "cache_write_tokens": writtenWithin, "cache_creation_tokens": writtenWithin,
		"audio_tokens": audioIn, "image_tokens": imageIn}
	outputDetails = map[string]count{"reasoning_tokens": reasoningWithin, "audio_tokens": audioOut, "image_tokens": imageOut}
	cacheDetails  = map[string]count{"ephemeral_5m_input_tokens": written5m, "ephemeral_1h_input_tokens": written1h}
)

// nestedCounts are the members of the objects inside a usage object.
var nestedCounts = map[string]map[string]count{
	"prompt_tokens_details": inputDetails, "input_tokens_details": inputDetails, "input_token_details": inputDetails,
	"completion_tokens_details": outputDetails, "output_tokens_details": outputDetails,
	"cache_creation": cacheDetails, "cache_creation_token_details": cacheDetails,
	"server_tool_use": {"web_search_requests": searches, "code_execution_requests": codeExecutions},
}

// modalityLists are Google's lists of tokens by modality, with the count for audio.
var modalityLists = map[string]count{
	"promptTokensDetails": audioIn, "candidatesTokensDetails": audioOut, "cacheTokensDetails": audioCached,
	"input_tokens_by_modality": audioIn, "output_tokens_by_modality": audioOut, "cached_tokens_by_modality": audioCached,
}

func (c *counts) usage() usage {
	u := usage{cacheRead: max(c[cachedWithin], c[cachedBeside]), cacheWrite1h: c[written1h], toolIn: c[toolTokensIn],
		out: c[outputTokens] + c[reasoningBeside], reasoning: c[reasoningWithin] + c[reasoningBeside], searches: c[searches]}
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
	// Some OpenAI-compatible origins count reasoning only in the total, and some embedding origins report only the total.
	if rest := c[totalTokens] - min(c[totalTokens], u.input()+u.out); u.input()+u.out == 0 {
		u.in = rest
	} else if c[promptTokens] > 0 && (rest == c[reasoningWithin] || u.cacheRead+written == 0) {
		u.out += rest
	}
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
}

// usageReader reads the usage objects of a response.
type usageReader struct {
	counts
	iterations []iteration
	tier       string
	hasOutput  bool // an output count was present, even if it was zero

	depth    int // of the usage object that is being read; zero outside one
	modality struct {
		kind   count // zero for audio, one for images
		priced bool
		tokens uint64
	}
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
	u.modality.priced, u.modality.tokens = false, 0
}

func (u *usageReader) close(s *scanner) {
	if s.depth != u.depth+2 {
		return
	}
	if c := modalityLists[string(s.keyAt(u.depth+1).text())]; c != ignored && u.modality.priced {
		c += u.modality.kind
		u.counts[c] = max(u.counts[c], u.modality.tokens)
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
	c := topCounts[string(s.key.text())]
	if s.depth != depth {
		c = nestedCounts[string(s.keyAt(s.depth).text())][string(s.key.text())]
	}
	scale, limit := 1.0, float64(maxTokens)
	if c == costNano {
		scale, limit = 1e9, maxNano
	}
	if n, ok := t.number(scale, limit); ok {
		into[c], u.hasOutput = max(into[c], n), u.hasOutput || c == outputTokens || c == reasoningBeside
		u.modality.tokens = n
		return
	}
	switch string(s.key.text()) {
	case "modality":
		isImage := t.is("IMAGE") || t.is("image")
		if u.modality.kind, u.modality.priced = audio, isImage || t.is("AUDIO") || t.is("audio"); isImage {
			u.modality.kind = image
		}
	case "service_tier", "speed":
		if tier := tierOf(t); tier != "" {
			u.tier = tier
		}
	case "type":
		if it != nil {
			it.extra = t.is("compaction") || t.is("advisor_message")
		}
	case "model":
		if it != nil && t.quoted {
			it.model = cleanModel(string(t.text()))
		}
	}
}
