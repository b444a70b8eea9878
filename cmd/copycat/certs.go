package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/pki"
)

const maxCertificateDays = 3650

// certs creates a cluster CA and node certificates.
func certs(_ context.Context, flags *flag.FlagSet, args []string, _ io.Reader, out io.Writer) error {
	days := flags.Int("days", 730, "lifetime of the node certificates")
	explain(flags, "[FLAGS] DIR [NAME=]HOST[,HOST...]...", "Creates DIR/NAME for each node, to be used as its -tls-dir. HOST is the node's -host, and the default NAME.\n"+
		"The CA in DIR signs the certificates, and is created if there is none. No file is ever replaced.\n\n"+
		"  copycat certs certs berlin=10.1.0.1 paris.example.com")
	if err := parseFlags(flags, args); err != nil {
		return err
	}
	operands, dir := flags.Args(), flags.Arg(0)
	if *days < 1 || *days > maxCertificateDays {
		return usageError(flags, fmt.Sprintf("-days must be from 1 to %d", maxCertificateDays))
	}
	if first, err := pki.ParseNode(dir); len(operands) < 2 || err == nil && strings.HasPrefix(dir, first.Name+"=") {
		return usageError(flags, "give DIR first, then at least one node")
	}
	nodes, err := parseCertificateNodes(operands[1:])
	if err != nil {
		return usageError(flags, err.Error())
	}
	now := time.Now()
	issued, err := pki.Issue(dir, nodes, now, now.AddDate(0, 0, *days))
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w; nothing was written. To renew a certificate, use another NAME", err)
	} else if err != nil {
		return err
	}
	var report []byte
	if issued.NewAuthority {
		report = fmt.Appendf(report, "created a CA; keep %s private and off the nodes\n", filepath.Join(dir, "ca.key"))
	}
	for _, n := range nodes {
		report = fmt.Appendf(report, "created %s for %s, valid until %s\n", filepath.Join(dir, n.Name), strings.Join(n.Hosts, ", "), issued.Expiry.Format(time.DateOnly))
	}
	_, err = out.Write(report)
	return err
}

func parseCertificateNodes(args []string) (nodes []pki.Node, err error) {
	seen := make(map[string]bool)
	for _, arg := range args {
		n, err := pki.ParseNode(arg)
		if err != nil {
			return nil, err
		}
		if seen[n.Name] {
			return nil, fmt.Errorf("two nodes are named %s: write NAME=HOST with different names", n.Name)
		}
		seen[n.Name], nodes = true, append(nodes, n)
	}
	return nodes, nil
}
