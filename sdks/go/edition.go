package handfast

import "fmt"

// edition is in each definition that the SDK writes. The node gives such versions UUIDs as keys.
const edition = 2027

func checkEdition(given int) error {
	if given != 0 && given != edition {
		return fmt.Errorf("there is no Edition %d: remove the field, or use %d", given, edition)
	}
	return nil
}
