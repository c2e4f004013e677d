package metering

import (
	"bytes"
	"io"
)

// maxHiddenLine limits the line that HideUsage buffers. A longer one passes unchanged.
const maxHiddenLine = 64 << 10

// HideUsage removes from a chat completion stream what [Meter.UsageEdit] added to it: the last chunk, which has no
// choices and breaks callers that read choices[0], and the member "usage": null of the other chunks.
func HideUsage(stream io.Reader) io.Reader { return &usageHider{from: stream} }

type usageHider struct {
	from    io.Reader
	line    []byte       // the unfinished line
	out     bytes.Buffer // ready for the caller
	long    bool         // the current line passes unchanged
	dropped bool         // the last line was removed, so the blank line after it must be too
	err     error
	chunk   chunkShape
}

// Read uses p as scratch space, so an idle stream has no buffer of its own.
func (h *usageHider) Read(p []byte) (int, error) {
	for h.out.Len() == 0 && h.err == nil && len(p) > 0 {
		var n int
		n, h.err = h.from.Read(p)
		for part := range bytes.Lines(p[:n]) {
			h.line = append(h.line, part...)
			if part[len(part)-1] == '\n' || h.long || len(h.line) > maxHiddenLine {
				h.flush()
			}
		}
		if h.err != nil && len(h.line) > 0 {
			h.flush()
		}
	}
	if h.out.Len() > 0 {
		return h.out.Read(p)
	}
	return 0, h.err
}

// flush passes on a line, or a part of a long one.
func (h *usageHider) flush() {
	line, dropped := h.line, h.dropped
	h.line, h.dropped = h.line[:0], false
	long := h.long || len(line) > maxHiddenLine
	h.long = long && line[len(line)-1] != '\n'
	if dropped && len(bytes.TrimSpace(line)) == 0 {
		return
	}
	if !long && bytes.HasPrefix(line, []byte(dataField)) && bytes.Contains(line, []byte(`"usage"`)) {
		c := &h.chunk
		*c = chunkShape{scanner: scanner{token: token{raw: c.token.raw}}}
		c.write(line, c)
		if h.dropped = c.usage && !c.choices; h.dropped {
			return
		}
		if c.nullTo > 0 {
			before, after := bytes.TrimRight(line[:c.nullFrom], " "), line[c.nullTo:]
			if cut, ok := bytes.CutSuffix(before, []byte(",")); ok {
				before = cut
			} else {
				after = bytes.TrimPrefix(bytes.TrimLeft(after, " "), []byte(","))
			}
			h.out.Write(before)
			line = after
		}
	}
	h.out.Write(line)
}

// chunkShape finds the usage in one chunk. It implements visitor.
type chunkShape struct {
	scanner
	usage            bool  // it has a usage object
	choices          bool  // it has a choice or an error
	nullFrom, nullTo int64 // offsets of the member "usage": null
}

func (c *chunkShape) open(s *scanner, _ bool) {
	c.usage = c.usage || s.depth == 1 && s.key.is("usage")
	c.choices = c.choices || s.depth == 2 && s.keyAt(2).is("choices") || s.depth == 1 && s.key.is("error")
}

func (c *chunkShape) close(*scanner) {}

func (c *chunkShape) value(s *scanner) {
	if s.depth == 1 && s.key.is("usage") && s.token.null() {
		c.nullFrom, c.nullTo = s.keyFrom, s.token.to
	}
}
