/* Each test compares the calculator with C on random numbers, for half a second. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "calc.h"

static double now(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

static void expect(const char *text, long want)
{
	long got = calculate(text);
	if (got != want) {
		printf("FAIL  %s is %ld, not %ld\n", text, want, got);
		exit(1);
	}
}

#define TEST(name, format, want)                                  \
	for (double end = now() + 0.5; now() < end;) {            \
		long a = rand() % 1000, b = rand() % 1000;        \
		long c = 1 + rand() % 1000;                       \
		char text[64];                                    \
		snprintf(text, sizeof text, format, a, b, c);     \
		expect(text, want);                               \
	}                                                         \
	printf("ok  %s\n", name);                                 \
	fflush(stdout)

int main(void)
{
	TEST("addition", "%ld + %ld + %ld", a + b + c);
	TEST("subtraction", "%ld - %ld - %ld", a - b - c);
	TEST("multiplication", "%ld * %ld * %ld", a * b * c);
	TEST("division", "%ld * %ld / %ld", a * b / c);
	TEST("precedence", "%ld + %ld * %ld", a + b * c);
	TEST("parentheses", "(%ld + %ld) * %ld", (a + b) * c);
	TEST("negative numbers", "-%ld * -(%ld - %ld)", -a * -(b - c));
	TEST("spaces", "  %ld+%ld   *%ld ", a + b * c);
	return 0;
}
