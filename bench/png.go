package bench

import (
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"io"
	"math"
	"strconv"

	"golang.org/x/image/font"
	"golang.org/x/image/font/gofont/goregular"
	"golang.org/x/image/font/opentype"
	"golang.org/x/image/math/fixed"
	"golang.org/x/image/vector"
)

// pngScale is the number of pixels per plot unit, giving a 1520 by 840 image.
const pngScale = 2

// raster is a canvas that produces PNG.
type raster struct {
	img   *image.RGBA
	faces map[float64]font.Face // by size
}

func newPNG() (*raster, error) {
	f, err := opentype.Parse(goregular.TTF)
	if err != nil {
		return nil, fmt.Errorf("bench: plot: %w", err)
	}
	c := &raster{img: image.NewRGBA(image.Rect(0, 0, plotWidth*pngScale, plotHeight*pngScale)), faces: map[float64]font.Face{}}
	for _, size := range []float64{plotFont, titleFont} {
		if c.faces[size], err = opentype.NewFace(f, &opentype.FaceOptions{Size: size * pngScale, DPI: 72, Hinting: font.HintingFull}); err != nil {
			return nil, fmt.Errorf("bench: plot: %w", err)
		}
	}
	draw.Draw(c.img, c.img.Bounds(), image.White, image.Point{}, draw.Src)
	return c, nil
}

// rgb parses a #rrggbb color.
func rgb(s string) image.Image {
	v, _ := strconv.ParseUint(s[1:], 16, 32) // colors are constants
	return image.NewUniform(color.RGBA{R: uint8(v >> 16), G: uint8(v >> 8), B: uint8(v), A: 0xff})
}

// dashLength and dashGap are the lengths of a dash and of the gap after it.
const dashLength, dashGap = 4, 3

func (c *raster) line(points [][2]float64, colour string, width float64, dashed bool) {
	r := vector.NewRasterizer(c.img.Bounds().Dx(), c.img.Bounds().Dy())
	for i := 1; i < len(points); i++ {
		a, b := points[i-1], points[i]
		length := math.Hypot(b[0]-a[0], b[1]-a[1])
		if length == 0 {
			continue
		}
		step := length
		if dashed {
			step = dashLength + dashGap
		}
		for from := 0.0; from < length; from += step {
			to := length
			if dashed {
				to = min(from+dashLength, length)
			}
			stroke(r, a, [2]float64{(b[0] - a[0]) / length, (b[1] - a[1]) / length}, from, to, width/2)
		}
	}
	r.Draw(c.img, c.img.Bounds(), rgb(colour), image.Point{})
}

// stroke adds a line segment as a rectangle. Its ends extend by half the width so that joints have
// no notch. All rectangles have the same winding, so overlaps do not cancel out.
func stroke(r *vector.Rasterizer, a, dir [2]float64, from, to, half float64) {
	from, to = from-half, to+half
	at := func(along, across float64) (x, y float32) {
		return float32((a[0] + dir[0]*along - dir[1]*across) * pngScale), float32((a[1] + dir[1]*along + dir[0]*across) * pngScale)
	}
	r.MoveTo(at(from, -half))
	r.LineTo(at(to, -half))
	r.LineTo(at(to, half))
	r.LineTo(at(from, half))
	r.ClosePath()
}

func (c *raster) text(x, y float64, at anchor, colour string, size float64, s string) {
	c.write(c.img, x*pngScale, y*pngScale, at, colour, size, s)
}

func (c *raster) write(to draw.Image, x, y float64, at anchor, colour string, size float64, s string) {
	d := font.Drawer{Dst: to, Src: rgb(colour), Face: c.faces[size], Dot: fixed.P(int(x), int(y))}
	switch width := d.MeasureString(s); at {
	case anchorMiddle:
		d.Dot.X -= width / 2
	case anchorEnd:
		d.Dot.X -= width
	}
	d.DrawString(s)
}

func (c *raster) verticalText(x, y float64, s string) {
	const width, height = plotHeight * pngScale, 2 * plotFont * pngScale
	horizontal := image.NewRGBA(image.Rect(0, 0, width, height))
	const baseline = height - plotFont*pngScale/2
	c.write(horizontal, width/2, baseline, anchorMiddle, black, plotFont, s)
	for i := range width {
		for j := range height { // rotate 90° counterclockwise
			if p := horizontal.RGBAAt(i, j); p.A > 0 {
				at := image.Pt(int(x*pngScale)+j-baseline, int(y*pngScale)+width/2-i)
				draw.Draw(c.img, image.Rectangle{Min: at, Max: at.Add(image.Pt(1, 1))}, image.NewUniform(p), image.Point{}, draw.Over)
			}
		}
	}
}

func (c *raster) finish(out io.Writer) error { return png.Encode(out, c.img) }
