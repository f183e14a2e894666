//! The state of an HTML parser at a point of a template, and what the values of attributes contain.

/// What HTML and CSS treat as white space.
pub(super) const SPACES: [char; 5] = [' ', '\t', '\n', '\u{c}', '\r'];

/// A point in an HTML text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Context {
    pub(super) state: State,
    pub(super) delimiter: Delimiter,
    pub(super) url: UrlPart,
    pub(super) slash: Slash,
    /// The open braces within JavaScript's template literals, as a stack of bits: 1 for `${`, 0 for `{`.
    pub(super) braces: u64,
    pub(super) attribute: Attribute,
    /// The surrounding element, or the one whose start tag this is, if it needs special treatment.
    pub(super) element: Option<&'static str>,
}

/// The characters are the quotes that end a state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    #[default]
    Text,
    /// In `title` or `textarea`.
    Rcdata,
    HtmlComment,
    /// Before the name of an attribute, or the end of a tag.
    Tag,
    Name,
    AfterName,
    BeforeValue,
    Attribute,
    Url,
    Srcset,
    /// In the `content` of `meta`.
    Meta,
    MetaUrl,
    Script,
    /// A string, a template literal or a regular expression.
    ScriptLiteral(char),
    ScriptBlockComment,
    ScriptLineComment,
    Css,
    CssString(char),
    CssUrl(char),
    CssBlockComment,
    CssLineComment,
}

/// What ends the value of an attribute.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delimiter {
    /// Outside of values.
    #[default]
    None,
    Quote(char),
    /// White space, or the end of the tag.
    Space,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UrlPart {
    #[default]
    Start,
    Path,
    /// Or the fragment.
    Query,
    /// It depends on a branch.
    Ambiguous,
}

/// What a `/` would mean in JavaScript.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slash {
    #[default]
    Regex,
    Division,
    Ambiguous,
}

/// What the value of an attribute contains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Attribute {
    #[default]
    Text,
    Url,
    Srcset,
    Css,
    Script,
    ScriptType,
    Meta,
}

impl Context {
    pub(super) fn new(state: State, element: Option<&'static str>) -> Self {
        Self { state, element, ..Self::default() }
    }

    /// The context of a value that is printed here: within a tag, it begins a name or an unquoted value.
    pub(super) fn at_value(self) -> Self {
        let attribute = Attribute::Text;
        match self.state {
            State::Tag | State::AfterName => Self { state: State::Name, attribute, ..self },
            State::BeforeValue => Self {
                state: self.attribute.state(),
                delimiter: Delimiter::Space,
                attribute,
                ..self
            },
            _ => self,
        }
    }

    /// The context after two branches; `None` if they are incompatible.
    pub(super) fn join(self, other: Self) -> Option<Self> {
        [(self, other), (self.at_value(), other.at_value())].into_iter().find_map(|(a, b)| {
            let any_url = |it| Self { url: UrlPart::Ambiguous, ..it };
            let any_slash = |it| Self { slash: Slash::Ambiguous, ..it };
            let widened = [(a, b), (any_url(a), any_url(b)), (any_slash(a), any_slash(b))];
            widened.into_iter().find_map(|(a, b)| (a == b).then_some(a))
        })
    }
}

impl State {
    pub(super) fn is_comment(self) -> bool {
        matches!(
            self,
            Self::HtmlComment
                | Self::ScriptBlockComment
                | Self::ScriptLineComment
                | Self::CssBlockComment
                | Self::CssLineComment
        )
    }
}

impl Delimiter {
    /// Where the value ends in a text, and where the tag continues.
    pub(super) fn find(self, text: &str) -> Option<(usize, usize)> {
        match self {
            Self::Quote(quote) => text.find(quote).map(|at| (at, at + 1)),
            Self::None | Self::Space => {
                text.find(|c| c == '>' || SPACES.contains(&c)).map(|at| (at, at))
            }
        }
    }
}

impl UrlPart {
    pub(super) fn after(self, text: &str) -> Self {
        match self {
            _ if text.contains(['?', '#']) => Self::Query,
            Self::Start if !text.trim_matches(SPACES).is_empty() => Self::Path,
            _ => self,
        }
    }
}

impl Attribute {
    /// By its name in lower case.
    pub(super) fn of(name: &str) -> Self {
        let name = match (name.strip_prefix("data-"), name.split_once(':')) {
            (None, Some(("xmlns", _))) => return Self::Url,
            (Some(name), _) | (None, Some((_, name))) => name,
            (None, None) => name,
        };
        match name {
            "style" => Self::Css,
            "srcset" => Self::Srcset,
            "srcdoc" | "srclang" => Self::Text,
            "action" | "archive" | "background" | "cite" | "classid" | "codebase" | "data"
            | "formaction" | "href" | "icon" | "longdesc" | "manifest" | "poster" | "profile"
            | "usemap" | "xmlns" => Self::Url,
            _ if name.starts_with("on") => Self::Script,
            _ if ["src", "uri", "url"].iter().any(|part| name.contains(part)) => Self::Url,
            _ => Self::Text,
        }
    }

    /// The state at the start of its value.
    pub(super) fn state(self) -> State {
        match self {
            Self::Text | Self::ScriptType => State::Attribute,
            Self::Url => State::Url,
            Self::Srcset => State::Srcset,
            Self::Css => State::Css,
            Self::Script => State::Script,
            Self::Meta => State::Meta,
        }
    }
}
