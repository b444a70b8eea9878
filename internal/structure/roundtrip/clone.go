package roundtrip

import (
	"cmp"
	"reflect"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"
	"unsafe"
)

// HasReferences reports whether Clone has anything to do for a type.
func HasReferences[T any]() bool { return describe(reflect.TypeFor[T]()).holdsReference }

// Clone returns a deep copy of a value, unexported fields included. References to the same memory, or to a part of it,
// stay so in the copy, and its mutexes are unlocked. It keeps what is compared by identity, or holds no data: comparable
// errors, functions, channels, unsafe pointers, pointers to services, and the structs of keptPackages.
func Clone[T any](value T) T {
	c, root := cloner{seen: make(map[reference]reflect.Value)}, reflect.ValueOf(&value).Elem()
	eachReference(root, c.collect)
	c.mergeBlocks()
	for i := range c.blocks {
		c.blocks[i].copy()
	}
	for _, b := range c.blocks {
		eachInElements(b.elements, c.redirect)
	}
	eachReference(root, c.redirect)
	return value
}

// keptPackages have immutable values, such as a time.Location, or handles, such as an os.File.
var keptPackages = []string{"context", "log", "log/slog", "os", "reflect", "regexp", "sync", "time", "unique", "weak"}

func isKept(t reflect.Type) bool {
	if maybeSentinel := t.Kind() != reflect.Interface && t.Comparable() && t.Implements(reflect.TypeFor[error]()); maybeSentinel {
		return true
	}
	if t.Kind() == reflect.Pointer {
		mayBeHandle := t.Elem().Kind() == reflect.Struct && t.Elem() != reflect.TypeFor[time.Time]()
		return mayBeHandle && (isKept(t.Elem()) || isService(t.Elem()))
	}
	isProtobuf := strings.HasPrefix(t.PkgPath(), "google.golang.org/protobuf/internal/")
	return t.Kind() == reflect.Struct && (isProtobuf || slices.Contains(keptPackages, t.PkgPath()))
}

// waitedOn are the types whose copy nobody would signal.
var waitedOn = []reflect.Type{reflect.TypeFor[sync.WaitGroup](), reflect.TypeFor[sync.Cond](), reflect.TypeFor[*sync.Cond]()}

// isService reports whether a struct is a socket, is waited on, or guards private data with a lock, as a sql.DB does. Other
// goroutines may be changing that data, and JSON could not store it. Private flags and numbers beside exported data do not count.
func isService(t reflect.Type) bool {
	var hasLock, hasExported, hasPrivate, hasPrivateReference bool
	for f := range t.Fields() {
		switch {
		case f.Type.PkgPath() == "internal/poll" || slices.Contains(waitedOn, f.Type):
			return true
		case isSync(f.Type) || f.Type.Kind() == reflect.Pointer && isSync(f.Type.Elem()):
			hasLock = true
		case f.IsExported():
			hasExported = true
		case !f.Anonymous && f.Tag.Get("json") != "-":
			hasPrivate, hasPrivateReference = true, hasPrivateReference || holds(f.Type, refers)
		}
	}
	isOpaque := hasPrivateReference || hasPrivate && !hasExported
	return hasLock && isOpaque && !marshals(t)
}

func refers(t reflect.Type) bool {
	kinds := []reflect.Kind{reflect.Pointer, reflect.UnsafePointer, reflect.Map, reflect.Slice, reflect.Interface, reflect.Chan, reflect.Func}
	return slices.Contains(kinds, t.Kind())
}

func isMutex(t reflect.Type) bool {
	return t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]()
}

// holdsReference counts a mutex too, because Clone has to unlock its copy.
func holdsReference(t reflect.Type) bool {
	if isKept(t) {
		return isMutex(t)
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

// eachReference visits the mutexes in v, and its pointers, maps, slices and interfaces that are not nil. v has an address.
func eachReference(v reflect.Value, visit func(reflect.Value)) {
	if !describe(v.Type()).holdsReference {
		return
	}
	switch v = exposed(v); {
	case isMutex(v.Type()):
		visit(v)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			eachReference(v.Field(i), visit)
		}
	case v.Kind() == reflect.Array:
		eachInElements(v, visit)
	case !v.IsNil():
		visit(v)
	}
}

func eachInElements(v reflect.Value, visit func(reflect.Value)) {
	if describe(v.Type().Elem()).holdsReference {
		for i := range v.Len() {
			eachReference(v.Index(i), visit)
		}
	}
}

// eachInCopy takes the content of an interface or a map, which has no address. It visits a shallow copy, and returns that.
func eachInCopy(v reflect.Value, visit func(reflect.Value)) reflect.Value {
	if describe(v.Type()).holdsReference {
		v = addressable(v)
		eachReference(v, visit)
	}
	return v
}

// cloner collects all the memory of a value before it copies any, because a pointer to a field or an element
// may come before the reference to the whole.
type cloner struct {
	blocks []block
	seen   map[reference]reflect.Value // ends cycles, and has the copy of a map once that is made
}

// block is memory that is copied in one piece.
type block struct {
	span
	elements reflect.Value // a slice that begins at start; after copy, the new memory
}

// targetOf returns the elements of a slice, or what a pointer refers to as a slice of one.
func targetOf(v reflect.Value) block {
	if v.Kind() == reflect.Pointer {
		v = reflect.SliceAt(v.Type().Elem(), v.UnsafePointer(), 1)
	}
	return block{span{v.Pointer(), v.Pointer() + uintptr(v.Len())*v.Type().Elem().Size()}, v}
}

// copy takes an array as its elements, because slices that overlap it may have extended the block by some of them.
func (b *block) copy() {
	t := b.elements.Type().Elem()
	for t.Kind() == reflect.Array {
		t = t.Elem()
	}
	old := reflect.SliceAt(t, b.elements.UnsafePointer(), int((b.end-b.start)/t.Size()))
	b.elements = reflect.MakeSlice(old.Type(), old.Len(), old.Len())
	reflect.Copy(b.elements, old)
}

// collect notes the memory that a reference leads to.
func (c *cloner) collect(v reflect.Value) {
	switch v.Kind() {
	case reflect.Interface:
		eachInCopy(v.Elem(), c.collect)
	case reflect.Map:
		if c.isFirstVisit(v) {
			for key, value := range v.Seq2() {
				eachInCopy(key, c.collect)
				eachInCopy(value, c.collect)
			}
		}
	case reflect.Pointer, reflect.Slice:
		if b := targetOf(v); b.start < b.end && c.isFirstVisit(v) {
			c.blocks = append(c.blocks, b)
			eachInElements(b.elements, c.collect)
		}
	}
}

func (c *cloner) isFirstVisit(v reflect.Value) bool {
	_, seen := c.seen[referenceOf(v)]
	c.seen[referenceOf(v)] = reflect.Value{}
	return !seen
}

// mergeBlocks sorts the blocks, and joins those that overlap. The outermost one gives the result its type.
func (c *cloner) mergeBlocks() {
	slices.SortFunc(c.blocks, func(a, b block) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end)) })
	merged := c.blocks[:0]
	for _, b := range c.blocks {
		if last := len(merged) - 1; last >= 0 && b.start < merged[last].end {
			merged[last].end = max(merged[last].end, b.end)
		} else {
			merged = append(merged, b)
		}
	}
	c.blocks = merged
}

// redirect changes a reference in the copy from the old memory to the new.
func (c *cloner) redirect(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct: // a mutex
		v.SetZero()
	case reflect.Interface:
		v.Set(eachInCopy(v.Elem(), c.redirect))
	case reflect.Map:
		v.Set(c.copyMap(v))
	case reflect.Pointer:
		v.Set(reflect.NewAt(v.Type().Elem(), c.newAddress(v)))
	case reflect.Slice: // without spare capacity, so that append never writes to the old memory
		v.Set(reflect.SliceAt(v.Type().Elem(), c.newAddress(v), v.Len()))
	}
}

// newAddress returns the old address if no block has it, as for an empty slice.
func (c *cloner) newAddress(v reflect.Value) unsafe.Pointer {
	old := v.Pointer()
	i := sort.Search(len(c.blocks), func(i int) bool { return old < c.blocks[i].end })
	if i == len(c.blocks) || old < c.blocks[i].start {
		return v.UnsafePointer()
	}
	return unsafe.Add(c.blocks[i].elements.UnsafePointer(), old-c.blocks[i].start)
}

func (c *cloner) copyMap(old reflect.Value) reflect.Value {
	made := c.seen[referenceOf(old)]
	if !made.IsValid() {
		made = reflect.MakeMapWithSize(old.Type(), old.Len())
		c.seen[referenceOf(old)] = made
		for key, value := range old.Seq2() {
			made.SetMapIndex(eachInCopy(key, c.redirect), eachInCopy(value, c.redirect))
		}
	}
	return made
}
