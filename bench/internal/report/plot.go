package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
)

// The layout of a plot, in pixels.
const (
	plotColumns = 2
	plotMargin  = 20
	plotHead    = 66 // title and subtitle
	panelWidth  = 410
	panelHead   = 24
	panelGap    = 18
	barPitch    = 22
	longestBar  = 205
)

//go:embed plot.svg.tmpl
var plotSource string

// Plot is a grid of bar charts. Each bar is labeled with its median, and a line marks its range.
type Plot struct {
	Title, Subtitle string
	Panels          []panel
	Width, Height   int
}

type panel struct {
	Title string
	Bars  []bar
	X, Y  int
}

type bar struct {
	Label, Value string
	First        bool // it is the first contender's
	Y            int
	Summary      // in the metric's unit, and after layout in pixels
}

// productNames spells the systems as the manual does.
var productNames = strings.NewReplacer("copycat", "CopyCat", "hashicorp", "hashicorp/raft", "nats", "NATS")

func (c *Case) bar(contender int, m Metric) bar {
	k := &c.Contenders[contender]
	b := bar{Label: productNames.Replace(family(k.Name)), Value: failedCell, First: contender == 0, Summary: k.Summary[m.Key]}
	if len(k.Runs) > 0 {
		b.Value = m.Show(b.Median)
	}
	return b
}

// ThroughputPlot has a panel for each case, with a scale of its own.
func ThroughputPlot(c *Comparison) *Plot {
	p := &Plot{Title: "Operations per second (more is better)", Subtitle: "Three nodes, 128 B, synced. " + c.method()}
	for _, one := range c.Cases {
		chart := panel{Title: one.Name}
		for i := range one.Contenders {
			chart.Bars = append(chart.Bars, one.bar(i, rate))
		}
		chart.scale(chart.most())
		p.Panels = append(p.Panels, chart)
	}
	return p
}

// SitesPlot has a panel for each median that all contenders of a case measured in each data center, on one scale.
// Beside a case with a peer it leaves out those without, such as the optional read delay, whose bars would set the scale.
func SitesPlot(c *Comparison) *Plot {
	p := &Plot{Title: "Latency in each of three data centers (less is better)", Subtitle: "The leader is in the first. " + c.method()}
	var most float64
	hasPeer := func(one Case) bool { return len(one.Contenders) > 1 }
	comparesPeers := slices.ContainsFunc(c.Cases, hasPeer)
	for _, one := range c.Cases {
		if comparesPeers && !hasPeer(one) {
			continue
		}
		for _, row := range one.siteRows() {
			lacks := func(k Contender) bool { return len(k.Runs) > 0 && k.Summary[siteMetric(row.Figure, 0).Key].Most == 0 }
			what, statistic, _ := strings.Cut(row.Figure, ", ")
			if statistic != "median" && statistic != "p50" || slices.ContainsFunc(one.Contenders, lacks) {
				continue
			}
			chart := panel{Title: what + ", " + one.Name}
			for center := range row.Milliseconds {
				for i := range one.Contenders {
					b := one.bar(i, siteMetric(row.Figure, center))
					b.Label = fmt.Sprintf("%s, site %d", b.Label, center+1)
					chart.Bars = append(chart.Bars, b)
				}
			}
			p.Panels, most = append(p.Panels, chart), max(most, chart.most())
		}
	}
	for i := range p.Panels {
		p.Panels[i].scale(most)
	}
	return p
}

// CostPlot has a panel for each figure of which less is better, with a scale of its own.
func CostPlot(c *Comparison) *Plot {
	p := &Plot{Title: "What a WAN costs (less is better)", Subtitle: "Three emulated data centers. " + c.method()}
	for _, one := range c.Cases {
		for _, m := range one.Metrics() {
			if m.Ratio >= 0 {
				continue
			}
			chart := panel{Title: one.Name + ": " + m.Name}
			for i, k := range one.Contenders {
				b := one.bar(i, m)
				if release, ok := strings.CutPrefix(k.Name, one.Contenders[0].Name+", "); ok {
					b.Label = release
				}
				chart.Bars = append(chart.Bars, b)
			}
			chart.scale(chart.most())
			p.Panels = append(p.Panels, chart)
		}
	}
	return p
}

func (c *Comparison) method() string {
	return fmt.Sprintf("Median and range of %s on %s (%s).", plural(c.Rounds, "round"), plural(c.Machine.Cores, "core"), c.Machine.Processor)
}

func (p *panel) most() (most float64) {
	for _, b := range p.Bars {
		most = max(most, b.Most)
	}
	return most
}

// scale converts the bars to pixels, so that most fills the panel.
func (p *panel) scale(most float64) {
	for i := range p.Bars {
		b := &p.Bars[i]
		b.Y = panelHead + i*barPitch
		if most > 0 {
			b.Summary = Summary{Median: b.Median / most * longestBar, Least: b.Least / most * longestBar, Most: b.Most / most * longestBar}
		}
	}
}

// SVG draws the plot on a white background, so that it is legible on a dark page too.
func (p *Plot) SVG(w io.Writer) error {
	p.Width, p.Height = 2*plotMargin+plotColumns*panelWidth, plotHead
	for row := range slices.Chunk(p.Panels, plotColumns) {
		bars := 0
		for i := range row {
			row[i].X, row[i].Y = plotMargin+i*panelWidth, p.Height
			bars = max(bars, len(row[i].Bars))
		}
		p.Height += panelHead + bars*barPitch + panelGap
	}
	t, err := template.New("plot").Parse(plotSource)
	if err != nil {
		return err
	}
	return t.Execute(w, p)
}
