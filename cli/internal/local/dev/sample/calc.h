/* A calculator for whole numbers. */

struct lexer {
	const char *rest; /* the text after the current token */
	char token;       /* an operator, a parenthesis, NUMBER, or 0 at the end */
	long number;      /* the value of a NUMBER */
};

enum { NUMBER = 'n' };

/* next_token moves to the next token. */
void next_token(struct lexer *lexer);

/* calculate returns the value of a valid expression, such as "2 * (3 + 4)". */
long calculate(const char *text);
