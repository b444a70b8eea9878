// Package display lays out what the commands print, and makes foreign text safe for a terminal.
package display

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf16"
)

// Printer lays out the text of status, ls, inspect, recover and purge. The zero value is empty.
type Printer struct {
	text  strings.Builder
	table *tabwriter.Writer // of the rows since the last line
}

// Line ends a table, and adds text that the caller has made printable.
func (p *Printer) Line(format string, args ...any) {
	p.endTable()
	fmt.Fprintf(&p.text, format+"\n", args...)
}

// Row adds escaped cells to a table. A row of one cell separates two tables.
func (p *Printer) Row(cells ...any) {
	if p.table == nil {
		p.table = tabwriter.NewWriter(&p.text, 0, 0, 2, ' ', 0)
	}
	texts := make([]string, len(cells))
	for i, cell := range cells {
		texts[i] = Printable(fmt.Sprint(cell))
	}
	_, _ = fmt.Fprintln(p.table, strings.Join(texts, "\t")) // a Builder does not fail
}

// Heading begins a table after an empty line.
func (p *Printer) Heading(cells ...any) {
	p.Line("")
	p.Row(cells...)
}

func (p *Printer) endTable() {
	if p.table != nil {
		_ = p.table.Flush()
	}
}

func (p *Printer) String() string {
	p.endTable()
	return p.text.String()
}

// Show prints a value as JSON, or as the text that describe lays out.
func Show[T any](out io.Writer, asJSON bool, value T, describe func(*Printer, T)) error {
	if asJSON {
		return WriteJSON(out, value)
	}
	var p Printer
	describe(&p, value)
	_, err := io.WriteString(out, p.String())
	return err
}

// Printable escapes control characters: a cause can quote the program or another node.
func Printable(text string) string {
	var out strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			out.WriteRune(r)
		} else {
			out.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return out.String()
}

// WriteJSON prints indented JSON that is safe for a terminal.
func WriteJSON[T any](out io.Writer, value T) error {
	data, err := json.MarshalIndent(value, "", "  ")
	if err == nil {
		_, err = fmt.Fprintln(out, PrintableJSON(data))
	}
	return err
}

// PrintableJSON escapes the control characters that JSON allows in strings.
func PrintableJSON(data []byte) string {
	var out strings.Builder
	for _, r := range string(data) {
		if r == '\n' || unicode.IsPrint(r) {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, "\\u%04x", unit)
		}
	}
	return out.String()
}
