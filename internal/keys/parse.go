package keys

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// Parse implements api.ParseKeyring. Its errors quote nothing, since any part of a bad line may be a secret.
func Parse(text string) (*Ring, error) {
	r := new(Ring)
	var primary uint32
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		id, staged, err := r.addLine(fields)
		if err != nil {
			return nil, fmt.Errorf("keyring, line %d: %w", i+1, err)
		}
		if !staged {
			primary = max(primary, id)
		}
	}
	if primary == 0 {
		return nil, fmt.Errorf("%w: the keyring needs a key that is not staged", ErrInvalid)
	}
	return r, r.Use(primary)
}

func (r *Ring) addLine(fields []string) (id uint32, staged bool, _ error) {
	if len(fields) == 1 {
		fields = []string{"1", fields[0]}
	}
	number, numberErr := strconv.ParseUint(fields[0], 10, 32)
	bytes, hexErr := hex.DecodeString(fields[1])
	staged = len(fields) == 3 && fields[2] == "staged"
	if numberErr != nil || hexErr != nil || len(fields) > 2 && !staged {
		return 0, false, fmt.Errorf(`%w: want an ID, %d hex digits and optionally "staged"`, ErrInvalid, 2*SecretBytes)
	}
	return uint32(number), staged, r.Add(uint32(number), bytes)
}
