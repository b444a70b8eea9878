package setting

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/copycat-replication/copycat/internal/suggest"
)

const configFlag = "config"

// configFile is the flag that names a YAML file of settings. The Sets of one FlagSet share it, so the
// file is read once.
type configFile struct {
	source
	read    bool
	entries map[string]input // by flag name
}

// DefineConfigFlag defines -config, unless fs has that name.
func DefineConfigFlag(fs *flag.FlagSet, prefix string) {
	if fs.Lookup(configFlag) == nil {
		fs.Var(new(configFile), configFlag, "YAML `file` whose keys are flag names; flags and variables override it [$"+variable(prefix, configFlag)+"]")
	}
}

// fileEntries returns the settings of the file that -config or its variable names. A program with
// a -config flag of its own has none.
func (s Set) fileEntries(lookupEnv func(string) (string, bool)) (map[string]input, error) {
	c := new(configFile)
	if f := s.flags.Lookup(configFlag); f != nil {
		var ours bool
		if c, ours = f.Value.(*configFile); !ours {
			return nil, nil
		}
	}
	if c.read {
		return c.entries, nil
	}
	path, named := c.text, c.given
	if !named {
		path, named = lookupEnv(variable(s.prefix, configFlag))
	}
	if c.read = true; !named {
		return nil, nil
	}
	path = strings.TrimSpace(path)
	content, err := ReadFile(path)
	var root *yaml.Node
	if err == nil {
		root, err = decodeMapping(content)
	}
	if err != nil {
		return nil, fmt.Errorf("configuration file %q: %w", path, err)
	}
	c.entries, err = collectEntries(s.flags, path, root)
	return c.entries, err
}

func decodeMapping(content []byte) (root *yaml.Node, _ error) {
	content = bytes.ReplaceAll(content, []byte("\u00a0"), []byte(" ")) // as copied from a web page
	if bytes.HasPrefix(bytes.TrimSpace(content), []byte("```")) {
		return nil, errors.New("it begins with a Markdown fence: remove the lines with ```")
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF) && root == nil:
			return nil, errors.New("it has no settings")
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, err
		}
		switch node := document.Content[0]; {
		case node.Tag == "!!null":
		case root != nil:
			return nil, fmt.Errorf("line %d: a second YAML document begins", node.Line)
		case node.Kind != yaml.MappingNode:
			return nil, fmt.Errorf("line %d: expected KEY: VALUE, with a space after the colon", node.Line)
		default:
			root = node
		}
	}
}

// collectEntries keeps each value as it was written, so that "dc: no" and "rack: 01" stay text.
// It sets the program's own flags directly.
func collectEntries(fs *flag.FlagSet, path string, root *yaml.Node) (map[string]input, error) {
	entries, given := map[string]input{}, map[string]bool{}
	fs.Visit(func(f *flag.Flag) { given[f.Name] = true })
	add := func(name, origin string, value *yaml.Node) error {
		f := fs.Lookup(name)
		if f == nil || name == configFlag {
			nearest, _ := suggest.Nearest(name, slices.DeleteFunc(flagNames(fs), func(n string) bool { return n == configFlag }))
			return fmt.Errorf("unknown key; the nearest is %s", nearest)
		}
		if _, twice := entries[name]; twice {
			return errors.New("the key appears twice")
		}
		src, ours := f.Value.(*source)
		text, err := valueText(value, ours && src.list)
		if err != nil {
			return err
		}
		if entries[name] = (input{origin: origin, text: text}); ours || given[name] {
			return nil
		}
		return fs.Set(name, text)
	}
	var faults []error
	for pair := range slices.Chunk(root.Content, 2) {
		key := pair[0]
		shown := key.Value
		if i := strings.IndexAny(shown, ":= "); i >= 0 { // a secret may follow
			shown = shown[:i+1] + "..."
		}
		origin := fmt.Sprintf("%s, line %d: %q", path, key.Line, shown)
		if err := add(key.Value, origin, pair[1]); err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return entries, errors.Join(faults...)
}

func valueText(n *yaml.Node, list bool) (string, error) {
	switch {
	case n.Kind == yaml.AliasNode:
		return valueText(n.Alias, list)
	case n.Tag == "!!null":
		return "", nil
	case n.Kind == yaml.ScalarNode && n.Style == 0 && strings.IndexAny(n.Value, "“”‘’„") == 0:
		return "", errors.New(`the value has typographic quotes; use " or none`)
	case n.Kind == yaml.ScalarNode:
		return strings.TrimSpace(n.Value), nil
	case n.Kind != yaml.SequenceNode || !list:
		return "", errors.New("expected a single value")
	}
	items := make([]string, len(n.Content))
	for i, item := range n.Content {
		var err error
		if items[i], err = valueText(item, false); err != nil {
			return "", err
		}
	}
	return strings.Join(items, ","), nil
}

func flagNames(fs *flag.FlagSet) (names []string) {
	fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	return names
}
