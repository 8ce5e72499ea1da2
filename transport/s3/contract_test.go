package s3

import (
	"testing"

	"zodbrepl/incremental/backend"
	"zodbrepl/transport/placetest"
)

func TestABucketIsAPlace(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		s, b := begun(t)
		return placetest.Place{Place: b, Large: 2*minPart + 1000, Sub: func(name string) backend.Place {
			return openURL(t, s.URL("site/"+name), Options{})
		}}
	})
}
