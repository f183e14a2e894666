//! Parses the text of a request into one read-only statement of bounded size.

mod dialect;
mod expansion;

use datafusion::sql::sqlparser::ast::{Expr, Query, SelectItem, SetExpr};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Whitespace};
use model::Failure;

use crate::failure::{invalid, position, read_only, too_complex};
use dialect::BoundedDialect;
pub(crate) use expansion::{
    CALL_SEPARATOR, CASE_VISITS_MAX, SCANS_MAX, too_many_cases, too_many_columns, too_many_tables,
};

const TEXT_BYTES_MAX: usize = 256 << 10;

/// Also bounds the depth of a chain such as `1+1+…`, which the parser builds without recursion.
const TOKENS_MAX: usize = 20_000;

/// Bounds the depth of the plan.
const SELECTS_MAX: usize = 256;

/// The parser's recursion limit. A subquery takes two levels.
const NESTING_MAX: usize = 100;

/// The first words of statements that would change something.
const WRITING_WORDS: &str = "ALTER ANALYZE ATTACH BEGIN CALL COMMIT COPY CREATE DEALLOCATE DELETE DROP EXECUTE \
    EXPORT GRANT INSERT INSTALL LOAD MERGE PRAGMA PREPARE REPLACE RESET REVOKE ROLLBACK SET START TRUNCATE UPDATE USE VACUUM";

const SHORTEN: &str = "shorten it, for example with IN or a regular expression instead of OR";

/// What a request asks for.
#[derive(Debug)]
pub(crate) enum Statement {
    Query {
        query: Box<Query>,
        output: QueryOutput,
        /// How many columns each of its tables may have.
        columns_max: usize,
    },
    /// With a pattern for `LIKE`.
    ShowTables(String),
    ShowFunctions,
    Describe(String),
}

/// What a query returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryOutput {
    Rows,
    /// `DESCRIBE`.
    Columns,
    /// `EXPLAIN`.
    Plan,
    /// `EXPLAIN ANALYZE`.
    MeasuredPlan,
}

impl Statement {
    /// The text of each unnamed expression before the first `*`. DataFusion's own names show its internal types.
    pub(crate) fn column_titles(&self) -> Vec<Option<String>> {
        let Self::Query { query, output: QueryOutput::Rows, .. } = self else { return vec![] };
        let SetExpr::Select(select) = &*query.body else { return vec![] };
        let titles = select.projection.iter().map_while(|item| match item {
            SelectItem::ExprWithAlias { .. }
            | SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_)) => {
                Some(None)
            }
            SelectItem::UnnamedExpr(expr) => Some(Some(expr.to_string())),
            _ => None,
        });
        titles.collect()
    }
}

/// Rejects a query that is too long, so that it need not wait for admission.
///
/// # Errors
/// Names the limit.
pub fn check_length(text: &str) -> Result<(), Failure> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(too_complex(format!("it has {} bytes, more than {TEXT_BYTES_MAX}", text.len()), SHORTEN))
}

/// Parses and checks `text`. It needs a large stack.
pub(crate) fn parse(text: &str) -> Result<Statement, Failure> {
    check_length(text)?;
    let dialect = BoundedDialect::default();
    let tokens = Tokenizer::new(&dialect, text.trim_start_matches('\u{feff}'))
        .tokenize_with_location()
        .map_err(|error| syntax_error(error.into()))?;
    check_tokens(&tokens)?;
    let mut parser =
        Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokens);
    let parsed = parse_statement(&mut parser).and_then(|it| expect_end(&mut parser).map(|()| it));
    // The parser may have taken the error for a reason to try another interpretation.
    if dialect.is_exhausted() { Err(too_deep()) } else { parsed }
}

fn check_tokens(tokens: &[TokenWithSpan]) -> Result<(), Failure> {
    let (mut count, mut selects) = (0, 0);
    for TokenWithSpan { token, span } in tokens {
        match token {
            // The comment would hide the following lines.
            Token::Whitespace(Whitespace::SingleLineComment { comment, .. })
                if comment.trim_end().contains('\r') =>
            {
                return Err(invalid("a comment ends with CR alone; use LF or CRLF line endings"));
            }
            Token::Whitespace(_) => continue,
            // DataFusion would compute XOR.
            Token::Caret => {
                return Err(invalid("the operator ^ is not supported; use power(x, y)"));
            }
            // This also rejects types such as `INT[1000000000]`, whose NULL takes gigabytes.
            Token::LBracket | Token::LBrace => {
                return Err(invalid(format!(
                    "{}arrays and structs are not supported; use IN ('a', 'b') for a list, and promql('...') for PromQL",
                    position(span.start.line, span.start.column)
                )));
            }
            Token::Word(word) if matches!(word.keyword, Keyword::SELECT | Keyword::VALUES) => {
                selects += 1;
            }
            _ => {}
        }
        count += 1;
    }
    if count > TOKENS_MAX {
        return Err(too_complex(format!("it has {count} tokens, more than {TOKENS_MAX}"), SHORTEN));
    }
    if selects > SELECTS_MAX {
        let what = format!("it has {selects} subqueries, more than {SELECTS_MAX}");
        return Err(too_complex(what, "split it into several queries"));
    }
    Ok(())
}

fn parse_statement(parser: &mut Parser<'_>) -> Result<Statement, Failure> {
    if parser.parse_keywords(&[Keyword::SHOW, Keyword::TABLES]) {
        if parser.parse_keyword(Keyword::LIKE) {
            return parser.parse_literal_string().map(Statement::ShowTables).map_err(syntax_error);
        }
        return Ok(Statement::ShowTables("%".to_owned()));
    }
    if parser.parse_keywords(&[Keyword::SHOW, Keyword::FUNCTIONS]) {
        return Ok(Statement::ShowFunctions);
    }
    let mut output = QueryOutput::Rows;
    if parser.parse_keywords(&[Keyword::SHOW, Keyword::COLUMNS, Keyword::FROM])
        || parser.parse_one_of_keywords(&[Keyword::DESCRIBE, Keyword::DESC]).is_some()
    {
        if !parser.peek_keyword(Keyword::SELECT) && !parser.peek_keyword(Keyword::WITH) {
            return Ok(Statement::Describe(parser.parse_identifier().map_err(syntax_error)?.value));
        }
        output = QueryOutput::Columns;
    } else if parser.parse_keyword(Keyword::SHOW) {
        return Err(invalid("expected SHOW TABLES, SHOW COLUMNS FROM table, or SHOW FUNCTIONS"));
    } else if parser.parse_keywords(&[Keyword::EXPLAIN, Keyword::ANALYZE]) {
        output = QueryOutput::MeasuredPlan;
    } else if parser.parse_keyword(Keyword::EXPLAIN) {
        output = QueryOutput::Plan;
    }
    let first = parser.peek_token().token.to_string().to_ascii_uppercase();
    if WRITING_WORDS.split(' ').any(|word| word == first) {
        return Err(read_only(first));
    }
    let mut query = parser.parse_query().map_err(syntax_error)?;
    let columns_max = expansion::check(&mut query)?;
    Ok(Statement::Query { query, output, columns_max })
}

fn expect_end(parser: &mut Parser<'_>) -> Result<(), Failure> {
    let mut has_ended = false;
    while parser.consume_token(&Token::SemiColon) {
        has_ended = true;
    }
    let TokenWithSpan { token, span } = parser.peek_token();
    let hint = match token {
        Token::EOF => return Ok(()),
        _ if has_ended => return Err(read_only("a second statement")),
        Token::Colon | Token::Minus => "; put names with special characters in double quotes",
        _ => "",
    };
    let at = position(span.start.line, span.start.column);
    Err(invalid(format!("{at}syntax error: unexpected {token}{hint}")))
}

fn syntax_error(error: ParserError) -> Failure {
    let (ParserError::TokenizerError(text) | ParserError::ParserError(text)) = error else {
        return too_deep();
    };
    // The parser has the position only in its message.
    let located = text.rsplit_once(" at Line: ").and_then(|(text, place)| {
        let (line, column) = place.split_once(", Column: ")?;
        Some((position(line.parse().ok()?, column.parse().ok()?), text))
    });
    let (at, text) = located.unwrap_or((String::new(), text.as_str()));
    let text = text.replace(
        "Expected: MATCH_CONDITION",
        "expected MATCH_CONDITION (a.time >= b.time) before ON",
    );
    let text = text.replacen("Expected:", "expected", 1).replacen(", found:", ", found", 1);
    invalid(format!(
        "{at}syntax error: {}",
        text.replace("found EOF", "found the end of the query")
    ))
}

fn too_deep() -> Failure {
    too_complex("it is nested too deeply", "move subqueries into a WITH clause")
}
