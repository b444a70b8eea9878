package copycatbolt

import "testing"

// keptText keeps the bytes from which it was decoded.
type keptText struct{ text []byte }

func (k *keptText) UnmarshalJSON(text []byte) error {
	k.text = text
	return nil
}

func TestDecodedChangeSharesNothingWithTheLog(t *testing.T) {
	codec, err := newChangeCodec[struct{ Field keptText }](nil)
	if err != nil {
		t.Fatal(err)
	}
	data := []byte(`{"Field":123}`)
	change, err := codec.decode(data)
	clear(data)
	if err != nil || string(change.Field.text) != "123" {
		t.Errorf("the change has %q, %v after the log has reused its bytes", change.Field.text, err)
	}
}

func TestPlainChangeIsDecodedWithoutACopy(t *testing.T) {
	codec, err := newChangeCodec[struct{ Key, Value []byte }](nil)
	if err != nil || codec.runsOwnCode {
		t.Errorf("the codec copies its input: %v, %v", codec.runsOwnCode, err)
	}
}
