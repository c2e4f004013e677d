package proxy

import (
	"bytes"
	"io"
	"regexp"
	"slices"
)

// maxBatchBytes limits the part of a batch's description that is rewritten.
const maxBatchBytes = 64 << 10

var resultsURL = regexp.MustCompile(`("results_url"\s*:\s*")https?://[^/"]+/`)

// describesBatch reports whether a path is that of one of Anthropic's message batches.
func describesBatch(parts []string) bool {
	n := len(parts)
	return n >= 3 && slices.Equal(parts[n-3:n-1], []string{"messages", "batches"})
}

// relativeResultsURL removes the origin from the results_url of a batch. Anthropic's SDKs download that URL.
// They resolve a path against their base URL, but would send the caller's token to an absolute URL.
func relativeResultsURL(body io.Reader) (io.Reader, error) {
	var head bytes.Buffer
	chunk := make([]byte, chunkBytes) // the redactor needs reads that are longer than the secret
	for head.Len() < maxBatchBytes {
		n, err := body.Read(chunk)
		if head.Write(chunk[:n]); err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}
	}
	return io.MultiReader(bytes.NewReader(resultsURL.ReplaceAll(head.Bytes(), []byte("$1/"))), body), nil
}
