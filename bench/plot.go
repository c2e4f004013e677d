package bench

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
)

// A plot is a line chart with linear axes from zero. It is rendered directly to SVG or PNG, because
// a plotting library would dominate the size of the binary.
type plot struct {
	title, x, y string
	series      []plotSeries
	marks       []plotMark // vertical lines
}

type plotSeries struct {
	name   string
	points [][2]float64
}

type plotMark struct {
	name string
	x    float64
}

const (
	plotWidth, plotHeight = 760, 420
	plotLeft, plotRight   = 80, 20
	plotTop, plotBottom   = 50, 60
	plotTicks             = 5
)

var plotColours = []string{"#1f6fb4", "#d1601f", "#2f8f4e", "#8a4fb0"}

// niceTop rounds v up to 1, 2, 2.5 or 5 times a power of ten.
func niceTop(v float64) float64 {
	if v <= 0 {
		return 1
	}
	base := math.Pow(10, math.Floor(math.Log10(v)))
	for _, k := range []float64{1, 2, 2.5, 5} {
		if k*base >= v {
			return k * base
		}
	}
	return 10 * base
}

// canvas is a drawing surface of plotWidth by plotHeight units.
type canvas interface {
	// line draws a polyline through points.
	line(points [][2]float64, colour string, width float64, dashed bool)
	// text draws s with its baseline at y. The anchor selects whether s starts, is centered or ends at x.
	text(x, y float64, at anchor, colour string, size float64, s string)
	// verticalText draws s centered on (x, y), rotated to read from bottom to top.
	verticalText(x, y float64, s string)
	finish(out io.Writer) error
}

type anchor int

const (
	anchorStart anchor = iota
	anchorMiddle
	anchorEnd
)

const (
	plotFont, titleFont = 12, 15
	black, grey, red    = "#000000", "#dddddd", "#cc0000"
)

// draw renders the plot. It returns an error for negative or non-finite points.
func (p plot) draw(c canvas, out io.Writer) error {
	var maxX, maxY float64
	for _, s := range p.series {
		for _, pt := range s.points {
			if math.IsNaN(pt[0]+pt[1]) || math.IsInf(pt[0]+pt[1], 0) || min(pt[0], pt[1]) < 0 {
				return fmt.Errorf("bench: plot: series %s has the invalid point %v", s.name, pt)
			}
			maxX, maxY = max(maxX, pt[0]), max(maxY, pt[1])
		}
	}
	maxX, maxY = niceTop(maxX), niceTop(maxY)
	at := func(x, y float64) [2]float64 {
		return [2]float64{plotLeft + x/maxX*(plotWidth-plotLeft-plotRight), plotHeight - plotBottom - y/maxY*(plotHeight-plotTop-plotBottom)}
	}
	c.text(plotLeft, 20, anchorStart, black, titleFont, p.title)
	for i := range plotTicks + 1 {
		x, y := maxX*float64(i)/plotTicks, maxY*float64(i)/plotTicks
		c.line([][2]float64{at(x, 0), at(x, maxY)}, grey, 1, false)
		c.line([][2]float64{at(0, y), at(maxX, y)}, grey, 1, false)
		c.text(at(x, 0)[0], at(x, 0)[1]+18, anchorMiddle, black, plotFont, fmt.Sprintf("%g", x))
		c.text(at(0, y)[0]-8, at(0, y)[1]+4, anchorEnd, black, plotFont, fmt.Sprintf("%g", y))
	}
	c.text((plotLeft+plotWidth-plotRight)/2, plotHeight-15, anchorMiddle, black, plotFont, p.x)
	c.verticalText(16, plotHeight/2, p.y)
	for _, m := range p.marks {
		c.line([][2]float64{at(m.x, 0), at(m.x, maxY)}, red, 1, true)
		c.text(at(m.x, maxY)[0]+4, at(m.x, maxY)[1]+12, anchorStart, red, plotFont, m.name)
	}
	for i, s := range p.series {
		colour := plotColours[i%len(plotColours)]
		var points [][2]float64
		for _, pt := range s.points {
			points = append(points, at(pt[0], pt[1]))
		}
		c.line(points, colour, 1.8, false)
		c.text(plotLeft+float64(i)*130, 40, anchorStart, colour, plotFont, s.name)
	}
	return c.finish(out)
}

// checkPlot validates a plot file name, so that a bad name fails before the measurement.
func checkPlot(path string) error {
	if ext := filepath.Ext(path); ext != "" && ext != ".svg" && ext != ".png" {
		return fmt.Errorf("bench: plot %s: the name must end in .svg or .png, or have no extension to write both", path)
	}
	return nil
}

// save writes the plot as SVG or PNG, according to the extension of path. Without an extension it writes
// both formats. It does nothing if path is empty.
func (p plot) save(path string) error {
	if path == "" {
		return nil
	}
	if err := checkPlot(path); err != nil {
		return err
	}
	c := canvas(newSVG())
	switch filepath.Ext(path) {
	case "":
		if err := p.save(path + ".svg"); err != nil {
			return err
		}
		return p.save(path + ".png")
	case ".png":
		var err error
		if c, err = newPNG(); err != nil {
			return err
		}
	}
	var b bytes.Buffer
	if err := p.draw(c, &b); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o666)
}

// svg is a canvas that produces SVG.
type svg struct{ strings.Builder }

func newSVG() *svg {
	c := &svg{}
	fmt.Fprintf(c, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="%d">`+"\n", plotWidth, plotHeight, plotFont)
	fmt.Fprintf(c, `<rect width="%d" height="%d" fill="white"/>`+"\n", plotWidth, plotHeight)
	return c
}

func (c *svg) line(points [][2]float64, colour string, width float64, dashed bool) {
	dash := ""
	if dashed {
		dash = ` stroke-dasharray="4 3"`
	}
	fmt.Fprintf(c, `<polyline fill="none" stroke="%s" stroke-width="%g"%s points="`, colour, width, dash)
	for _, pt := range points {
		fmt.Fprintf(c, "%.1f,%.1f ", pt[0], pt[1])
	}
	c.WriteString(`"/>` + "\n")
}

func (c *svg) text(x, y float64, at anchor, colour string, size float64, s string) {
	fmt.Fprintf(c, `<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s" font-size="%g">%s</text>`+"\n",
		x, y, [...]string{"start", "middle", "end"}[at], colour, size, html.EscapeString(s))
}

func (c *svg) verticalText(x, y float64, s string) {
	fmt.Fprintf(c, `<text x="%.1f" y="%.1f" text-anchor="middle" transform="rotate(-90 %g %g)">%s</text>`+"\n", x, y, x, y, html.EscapeString(s))
}

func (c *svg) finish(out io.Writer) error {
	c.WriteString("</svg>\n")
	_, err := io.WriteString(out, c.String())
	return err
}
