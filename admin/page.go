package admin

import (
	"crypto/sha256"
	_ "embed" // the files of the page
	"encoding/base64"
	"io"
	"net/http"
	"strings"
)

var (
	//go:embed page/index.html
	indexHTML string
	//go:embed page/style.css
	styleCSS string
	//go:embed page/dom.js
	domJS string
	//go:embed page/topology.js
	topologyJS string
	//go:embed page/views.js
	viewsJS string
	//go:embed page/main.js
	mainJS string
)

// page is the status page as one static document, which therefore works at any URL.
type page struct {
	html   string
	policy string // Content-Security-Policy: only this script and style, and no markup from strings
}

func newPage() page {
	script := domJS + topologyJS + viewsJS + mainJS
	return page{
		html: strings.NewReplacer("/*style*/", styleCSS, "/*script*/", script).Replace(indexHTML),
		policy: "default-src 'none'; script-src " + hashSource(script) + "; style-src " + hashSource(styleCSS) +
			"; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'" +
			"; require-trusted-types-for 'script'",
	}
}

// hashSource hashes inline text as a browser does, after normalizing the line ends of a Windows checkout.
func hashSource(text string) string {
	sum := sha256.Sum256([]byte(strings.ReplaceAll(text, "\r\n", "\n")))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func (p page) serve(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, p.html)
}
