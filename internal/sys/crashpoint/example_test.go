package crashpoint_test

import (
	"context"
	"fmt"

	"zodbrepl/internal/sys/crashpoint"
)

func ExampleAt() {
	ctx := crashpoint.With(context.Background(), func(point string) { fmt.Println("stopped at", point) })
	crashpoint.At(ctx, "renamed")
	// Output: stopped at renamed
}
