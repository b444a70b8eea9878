package copycat

import (
	"errors"
	"fmt"
)

func nodeOf(cc CopyCat) (*node, error) {
	if n, ok := cc.(*node); ok {
		return n, nil
	}
	return nil, fmt.Errorf("%w: %T was not returned by NewCopyCat", errors.ErrUnsupported, cc)
}
