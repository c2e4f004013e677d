package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// The layout, in pixels.
const (
	width, rowHeight = 900, 24
	top, bottom      = 64, 52
	peerColumn       = 215
	center, halfAxis = 610, 215
)

const quorateColour, peerColour = "#1f6fb4", "#d1601f"

// svgChart draws each row's advantage as a bar. The axis is logarithmic, so that a win and a loss by the same factor
// have the same length.
func svgChart(rows []row) string {
	doublings := 1.0
	for _, r := range rows {
		doublings = max(doublings, math.Ceil(math.Log2(max(r.advantage.max, 1/r.advantage.min))))
	}
	x := func(ratio float64) float64 { return center + math.Log2(ratio)/doublings*halfAxis }
	var b strings.Builder
	text := func(x float64, y int, anchor, colour, s string) {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="%s" fill="%s">%s</text>`+"\n", x, y, anchor, colour, html.EscapeString(s))
	}
	line := func(x1 float64, y1 int, x2 float64, y2 int, colour string, thickness int) {
		fmt.Fprintf(&b, `<path d="M%.1f %dL%.1f %d" stroke="%s" stroke-width="%d"/>`+"\n", x1, y1, x2, y2, colour, thickness)
	}

	end := top + len(rows)*rowHeight
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13">`+"\n", width, end+bottom)
	b.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	b.WriteString(`<text x="12" y="26" font-size="16" font-weight="bold">Quorate against its peers</text>` + "\n")
	text(center-8, top-10, "end", peerColour, "← the peer is better")
	text(center+8, top-10, "start", quorateColour, "Quorate is better →")
	for d := -doublings; d <= doublings; d++ {
		tick := x(math.Exp2(d))
		label := fmt.Sprintf("%g×", math.Exp2(d))
		if d < 0 {
			label = fmt.Sprintf("1/%g", math.Exp2(-d))
		}
		line(tick, top, tick, end, "#dddddd", 1)
		text(tick, end+16, "middle", "black", label)
	}
	text(center, end+38, "middle", "#555555", "Bars show the median of paired rounds, and lines their range.")
	for i, r := range rows {
		y := top + i*rowHeight + rowHeight/2
		colour := quorateColour
		if r.advantage.median < 1 {
			colour = peerColour
		}
		text(12, y+4, "start", "black", r.measurement)
		text(peerColumn, y+4, "start", "#555555", r.peerName)
		line(center, y, x(r.advantage.median), y, colour, 14)
		line(x(r.advantage.min), y, x(r.advantage.max), y, "black", 1)
		text(width-12, y+4, "end", colour, fmt.Sprintf("%.2f×", r.advantage.median))
	}
	line(center, top, center, end, "black", 1)
	b.WriteString("</svg>\n")
	return b.String()
}
