package setting

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// Setting is one value with a flag and an environment variable.
type Setting struct {
	Name, Usage string
	Default     string // shown by -h
	Parse       func(text string) error
	// Secret adds a flag NAME-file and its variable, which name a file that holds the value.
	// The errors of Parse must not contain the text.
	Secret bool
	// File, if set, receives the path of the file that a secret was read from.
	File *string
	// List lets a configuration file give a sequence, which Parse gets with commas.
	List bool
	// Synonyms are names that people guess for it, without separators. An error suggests Name for them.
	Synonyms []string

	isBool bool
	// ignored reports whether a variable's text counts as unset. By default an empty one does, unless
	// the setting is secret: a secret that failed to arrive must not turn security off.
	ignored func(text string) bool
}

func (s Setting) ignores(text string) bool {
	if s.ignored != nil {
		return s.ignored(text)
	}
	return text == "" && !s.Secret || s.isServiceLink(text)
}

// isServiceLink reports whether text is the NAME_PORT=tcp://address that Kubernetes sets in every pod, for each Service
// of the namespace. That depends on the setting's name, whatever its type.
func (s Setting) isServiceLink(text string) bool {
	protocol, _, isURL := strings.Cut(text, "://")
	return isURL && strings.HasSuffix("-"+s.Name, "-port") && slices.Contains([]string{"tcp", "udp", "sctp"}, protocol)
}

// source is a flag and its variable.
type source struct {
	flag, variable      string
	text                string
	given               bool
	isBool, file, quiet bool
	list                bool
	synonyms            []string
	attached            *Attached // nil unless Attach has defined the flag
}

// String implements flag.Value.
func (s *source) String() string {
	if s == nil || s.quiet {
		return ""
	}
	return s.text
}

// Set implements flag.Value.
func (s *source) Set(text string) error {
	s.text, s.given = text, true
	return nil
}

// IsBoolFlag tells the flag package whether the flag stands without a value.
func (s *source) IsBoolFlag() bool { return s.isBool }

type binding struct {
	Setting
	sources []*source
}

// Set is a list of settings whose flags are defined.
type Set struct {
	flags    *flag.FlagSet
	prefix   string
	bindings []binding
}

func variable(prefix, name string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// Register defines the settings' flags, except those that fs already has. A variable's name is
// prefix and the flag's name in upper case, with underscores.
func Register(fs *flag.FlagSet, prefix string, settings []Setting) Set {
	set := Set{flags: fs, prefix: prefix}
	for _, s := range settings {
		b := binding{Setting: s}
		define := func(name, usage string, file bool) {
			if fs.Lookup(name) != nil {
				return
			}
			src := &source{
				flag: "-" + name, variable: variable(prefix, name),
				text: s.Default, isBool: s.isBool, file: file, quiet: s.Secret, list: s.List && !file,
			}
			for _, synonym := range s.Synonyms {
				src.synonyms = append(src.synonyms, synonym+strings.ReplaceAll(name[len(s.Name):], "-", ""))
			}
			fs.Var(src, name, usage+" [$"+src.variable+"]")
			b.sources = append(b.sources, src)
		}
		define(s.Name, s.Usage, false)
		if s.Secret {
			define(s.Name+"-file", "`file` with the value of -"+s.Name+", which keeps it out of process listings", true)
		}
		set.bindings = append(set.bindings, b)
	}
	return set
}

// Apply parses each setting from its flag, its variable or the configuration file, in that order, and reports every failure.
func (s Set) Apply(lookupEnv func(string) (string, bool)) error {
	entries, err := s.fileEntries(lookupEnv)
	faults := []error{err}
	for _, b := range s.bindings {
		switch given := b.inputs(lookupEnv, entries); len(given) {
		case 0:
		case 1:
			if err := given[0].parse(b.Parse); err != nil {
				faults = append(faults, fmt.Errorf("%s: %w", given[0].origin, err))
				continue
			}
			if given[0].file && b.File != nil {
				*b.File = given[0].text
			}
		default:
			faults = append(faults, fmt.Errorf("%s and %s are both set", given[0].origin, given[1].origin))
		}
	}
	return usertext.Join(faults...)
}

type input struct {
	origin, text string
	file         bool
}

// inputs returns the flags that were given, else the variables that are set, else the entries of the file.
func (b binding) inputs(lookupEnv func(string) (string, bool), entries map[string]input) []input {
	var flags, variables, written []input
	for _, s := range b.sources {
		if s.given {
			flags = append(flags, input{origin: s.flag, text: s.text, file: s.file})
		}
		text, set := lookupEnv(s.variable)
		if text = strings.TrimSpace(text); set && !b.ignores(text) { // environment files may have CRLF line ends
			variables = append(variables, input{origin: s.variable, text: text, file: s.file})
		}
		if entry, set := entries[s.flag[1:]]; set && !b.ignores(entry.text) {
			written = append(written, input{origin: entry.origin, text: entry.text, file: s.file})
		}
	}
	switch {
	case len(flags) > 0:
		return flags
	case len(variables) > 0:
		return variables
	}
	return written
}

func (in input) parse(parse func(string) error) error {
	if !in.file {
		return parse(in.text)
	}
	content, err := ReadFile(in.text)
	if err != nil {
		return err
	}
	return parse(string(content))
}
