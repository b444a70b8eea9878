package wal

import "slices"

// Outline is what [Options.Outline] has made of an entry that recovery has verified.
type Outline struct {
	Index, Term uint64
	Data        []byte
}

// outlineOverhead is the memory of an Outline without its data.
const outlineOverhead = 40

// TakeOutlines returns the outlines that Open has made of a group's committed entries, in order and perhaps with gaps.
// The log forgets them.
func (l *Log) TakeOutlines(number uint64) []Outline {
	l.index.mu.Lock()
	defer l.index.mu.Unlock()
	g, err := l.index.groupLocked(number)
	if err != nil {
		return nil
	}
	all := g.outlines
	g.outlines = nil
	return slices.DeleteFunc(all, func(o Outline) bool {
		term, _ := g.term(o.Index)
		return term != o.Term || o.Index > g.committed()
	})
}

// outline follows a frame that was applied to g. It drops the outlines of compacted and overwritten entries, and
// adds those of the frame's entries while all fit into CacheBytes.
func (r *recovery) outline(g *group, c *change, f *frameAt) {
	opts := &r.l.opts
	if opts.Outline == nil {
		return
	}
	for len(g.outlines) > 0 && g.outlines[0].Index <= g.mark.Index {
		r.forgetOutline(&g.outlines[0])
		g.outlines = g.outlines[1:]
	}
	for n := len(g.outlines) - 1; len(c.places) > 0 && n >= 0 && g.outlines[n].Index >= c.first; n-- {
		r.forgetOutline(&g.outlines[n])
		g.outlines = g.outlines[:n]
	}
	for i, p := range c.places {
		index := c.first + uint64(i)
		typ, term, data, ok := verifyRecord(f.payload[int64(p.off)-f.off:][:p.size], g.number, index)
		if !ok || r.outlined >= opts.CacheBytes {
			return
		}
		if short := opts.Outline(typ, data); short != nil {
			g.outlines = append(g.outlines, Outline{index, term, short})
			r.outlined += int64(len(short) + outlineOverhead)
		}
	}
}

func (r *recovery) forgetOutline(o *Outline) {
	r.outlined -= int64(len(o.Data) + outlineOverhead)
	o.Data = nil
}
