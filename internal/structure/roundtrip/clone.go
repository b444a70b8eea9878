package roundtrip

import (
	"reflect"
	"slices"
	"strings"
)

// HasReferences reports whether Clone has anything to do for a type.
func HasReferences[T any]() bool { return describe(reflect.TypeFor[T]()).holdsReference }

// Clone returns a deep copy of a value, unexported fields included. It keeps what is compared by identity, or holds no data:
// pointers that are errors, the keys of maps, functions, channels, pointers to services, and the structs of keptPackages.
func Clone[T any](value T) T {
	new(cloner).unshare(reflect.ValueOf(&value).Elem())
	return value
}

// keptPackages have immutable values, such as a time.Location, or handles, such as an os.File.
var keptPackages = []string{"context", "log", "log/slog", "os", "reflect", "regexp", "sync", "time", "unique", "weak"}

func isKept(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		isStruct := t.Elem().Kind() == reflect.Struct
		return t.Implements(reflect.TypeFor[error]()) || isStruct && (isKept(t.Elem()) || isService(t.Elem()))
	}
	isProtobuf := strings.HasPrefix(t.PkgPath(), "google.golang.org/protobuf/internal/")
	return t.Kind() == reflect.Struct && (isProtobuf || slices.Contains(keptPackages, t.PkgPath()))
}

// isService reports whether a struct guards private data with a lock, as a sql.DB does. Other goroutines may be
// changing that data, and JSON could not store it.
func isService(t reflect.Type) bool {
	var hasLock, hasPrivateData bool
	for f := range t.Fields() {
		isLock := isSync(f.Type) || f.Type.Kind() == reflect.Pointer && isSync(f.Type.Elem())
		isPrivate := !f.IsExported() && !f.Anonymous && f.Tag.Get("json") != "-"
		hasLock, hasPrivateData = hasLock || isLock, hasPrivateData || isPrivate && !isLock
	}
	return hasLock && hasPrivateData && !marshals(t)
}

func holdsReference(t reflect.Type) bool {
	if isKept(t) {
		return false
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface:
		return true
	case reflect.Array:
		return holdsReference(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if holdsReference(f.Type) {
				return true
			}
		}
	}
	return false
}

// cloner remembers its copies, so that cycles end, and two references to one object stay so.
type cloner struct{ copies map[reference]reflect.Value }

// unshare replaces all that v refers to by copies. v has an address.
func (c *cloner) unshare(v reflect.Value) {
	if !describe(v.Type()).holdsReference {
		return
	}
	switch v = exposed(v); v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			c.unshare(v.Field(i))
		}
	case reflect.Array:
		c.unshareElements(v)
	case reflect.Interface:
		if !v.IsNil() {
			v.Set(c.copyOf(v.Elem()))
		}
	default:
		if !v.IsNil() {
			v.Set(c.copyTarget(v))
		}
	}
}

func (c *cloner) unshareElements(v reflect.Value) {
	for i := range v.Len() {
		c.unshare(v.Index(i))
	}
}

// copyOf takes the content of an interface or a value of a map, which have no address.
func (c *cloner) copyOf(v reflect.Value) reflect.Value {
	if describe(v.Type()).holdsReference {
		v = addressable(v)
		c.unshare(v)
	}
	return v
}

// copyTarget returns a new pointer, map or slice.
func (c *cloner) copyTarget(old reflect.Value) reflect.Value {
	if made, ok := c.copies[referenceOf(old)]; ok {
		return made
	}
	var made reflect.Value
	switch t := old.Type(); t.Kind() {
	case reflect.Pointer:
		made = reflect.New(t.Elem())
		made.Elem().Set(old.Elem())
		c.rememberFields(old.Elem(), made.Elem())
		c.remember(old, made)
		c.unshare(made.Elem())
	case reflect.Map:
		made = reflect.MakeMapWithSize(t, old.Len())
		c.remember(old, made)
		for key, value := range old.Seq2() {
			made.SetMapIndex(key, c.copyOf(value))
		}
	default:
		made = reflect.MakeSlice(t, old.Len(), old.Len())
		reflect.Copy(made, old)
		if describe(t.Elem()).holdsReference {
			c.remember(old, made)
			c.unshareElements(made)
		}
	}
	return made
}

func (c *cloner) remember(old, made reflect.Value) {
	if c.copies == nil {
		c.copies = make(map[reference]reflect.Value)
	}
	c.copies[referenceOf(old)] = made
}

// rememberFields keeps the pointers to a struct within a struct, such as those to the root of a list.List.
func (c *cloner) rememberFields(old, made reflect.Value) {
	if old.Kind() != reflect.Struct {
		return
	}
	for i := range old.NumField() {
		if f := old.Field(i); f.Kind() == reflect.Struct && describe(f.Type()).holdsReference {
			c.remember(f.Addr(), exposed(made.Field(i)).Addr())
			c.rememberFields(f, made.Field(i))
		}
	}
}
