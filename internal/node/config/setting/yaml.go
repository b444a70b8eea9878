package setting

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3" // v4 refuses some files that releases have accepted

	"github.com/copycat-replication/copycat/internal/text/suggest"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

const configFlag = "config"

// Bounds on a configuration file, far above any real one. An alias repeats a value of any size.
const maxKeys, maxAliases = 1000, 1000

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
		return nil, fmt.Errorf("configuration file %q: %w", usertext.Shorten(path, 256), err)
	}
	c.entries, err = collectEntries(s.flags, path, root)
	return c.entries, err
}

func decodeMapping(content []byte) (root *yaml.Node, _ error) {
	if line := slices.IndexFunc(bytes.Split(content, []byte("\n")), func(line []byte) bool { return !utf8.Valid(line) }); line >= 0 {
		return nil, fmt.Errorf("line %d is not UTF-8; save the file as UTF-8", line+1)
	}
	if bytes.HasPrefix(content, []byte("-----BEGIN")) {
		return nil, errors.New("it is PEM, as for TLS, and not YAML")
	}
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
			return nil, errors.New(usertext.Shorten(err.Error(), 200)) // it may quote an anchor
		}
		switch node := document.Content[0]; {
		case node.Tag == "!!null":
		case root != nil:
			return nil, fmt.Errorf("line %d: a second YAML document begins", node.Line)
		case node.Kind != yaml.MappingNode:
			return nil, fmt.Errorf("line %d: expected KEY: VALUE, with a space after the colon", node.Line)
		case len(node.Content) > 2*maxKeys:
			return nil, fmt.Errorf("it has more than %d keys", maxKeys)
		default:
			if aliases, size := measureAliases(node); aliases > maxAliases || size > maxFile {
				return nil, fmt.Errorf("it has more than %d aliases, or they expand to more than 1 MiB", maxAliases)
			}
			root = node
		}
	}
}

// measureAliases counts the aliases below n, and the bytes that valueText would make of them. It stops at the limit.
func measureAliases(n *yaml.Node) (aliases, size int) {
	if n.Kind == yaml.AliasNode {
		size = len(n.Alias.Value)
		for _, item := range n.Alias.Content {
			size += 1 + len(cmp.Or(item.Alias, item).Value)
		}
		return 1, size
	}
	for _, child := range n.Content {
		a, s := measureAliases(child)
		if aliases, size = aliases+a, size+s; aliases > maxAliases || size > maxFile {
			break
		}
	}
	return aliases, size
}

// collectEntries keeps each value as it was written, so that "dc: no" and "rack: 01" stay text.
// It sets the program's own flags directly.
func collectEntries(fs *flag.FlagSet, path string, root *yaml.Node) (map[string]input, error) {
	entries, given := map[string]input{}, map[string]bool{}
	fs.Visit(func(f *flag.Flag) { given[f.Name] = true })
	add := func(name, origin string, value *yaml.Node) error {
		f := fs.Lookup(name)
		if f == nil || name == configFlag {
			return fmt.Errorf("unknown key; the nearest is %s", nearestFlag(fs, name))
		}
		if _, twice := entries[name]; twice {
			return errors.New("the key appears twice")
		}
		src, ours := f.Value.(*source)
		text, err := valueText(value, ours && src.list)
		if err != nil {
			return err
		}
		if entries[name] = (input{origin: origin, text: text}); given[name] {
			return nil
		}
		if err := checkTags(value); err != nil || ours {
			return err
		}
		if err := checkOctal(f.Value, text); err != nil {
			return err
		}
		if err := fs.Set(name, text); err != nil && len(err.Error()) > 200 { // it quotes the value
			return errors.New(usertext.Shorten(err.Error(), 200))
		} else if err != nil {
			return err
		}
		return nil
	}
	var faults []error
	for pair := range slices.Chunk(root.Content, 2) {
		key := pair[0]
		shown := key.Value
		if i := strings.IndexAny(shown, ":= "); i >= 0 { // a secret may follow
			shown = shown[:i+1] + "..."
		}
		origin := fmt.Sprintf("%s, line %d: %q", path, key.Line, usertext.Shorten(shown, 28))
		if err := add(key.Value, origin, pair[1]); err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return entries, usertext.Join(faults...)
}

// checkTags finds a tag such as !ENV or !!binary, with which other programs compute a value.
func checkTags(value *yaml.Node) error {
	for _, n := range append([]*yaml.Node{value}, value.Content...) {
		if n.Style&yaml.TaggedStyle != 0 && (!strings.HasPrefix(n.Tag, "!!") || n.Tag == "!!binary") {
			return fmt.Errorf("the tag %s has no effect, so the text after it would be taken literally: remove the tag", usertext.Quote(n.Tag))
		}
	}
	return nil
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

// nearestFlag returns the flag whose name or synonym is nearest to name, whatever its separators.
func nearestFlag(fs *flag.FlagSet, name string) string {
	squeeze := strings.NewReplacer("-", "", "_", "", ".", "").Replace
	var names, synonyms []string
	flags := make(map[string]string)
	fs.VisitAll(func(f *flag.Flag) {
		if src, ours := f.Value.(*source); ours {
			for _, synonym := range src.synonyms {
				synonyms, flags[synonym] = append(synonyms, synonym), cmp.Or(flags[synonym], f.Name)
			}
		}
		if f.Name != configFlag {
			names, flags[squeeze(f.Name)] = append(names, squeeze(f.Name)), f.Name
		}
	})
	name = strings.TrimPrefix(strings.ToLower(squeeze(usertext.Shorten(name, 64))), "copycat")
	nearest, _ := suggest.Nearest(name, append(names, synonyms...))
	return flags[nearest]
}
