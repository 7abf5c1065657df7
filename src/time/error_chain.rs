//! Formatting for errors and their causes.

use std::error::Error;
use std::fmt;

/// Displays an error and all of its causes on one line, as in `cannot read the key: no such file`.
///
/// A cause is skipped if the message already ends with it.
#[derive(Clone, Copy, Debug)]
pub struct ErrorChain<'a>(pub &'a dyn Error);

impl fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = self.0.to_string();
        let causes = std::iter::successors(self.0.source(), |error| (*error).source());
        for cause in causes.map(ToString::to_string) {
            if !text.ends_with(&cause) {
                text += ": ";
                text += &cause;
            }
        }
        f.write_str(&text)
    }
}

/// Implements `Debug` for error types as a readable message.
///
/// Users see the `Debug` output when an error is unwrapped or returned from `main`. This macro
/// makes it print the message and its causes, followed by a remedy if you name a method that
/// returns one.
#[macro_export]
macro_rules! debug_as_text {
    ($($error:ty $(, $remedy:ident)?;)+) => {$(
        impl ::std::fmt::Debug for $error {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                ::std::write!(f, "{}", $crate::ErrorChain(self))?;
                $(if let Some(remedy) = self.$remedy() {
                    ::std::write!(f, "; {remedy}")?;
                })?
                Ok(())
            }
        }
    )+};
}

#[cfg(test)]
mod tests {
    use super::*;

    enum ChainedTestError {
        WithCause,
        RepeatsCause,
    }

    crate::debug_as_text! { ChainedTestError, remedy; }

    impl ChainedTestError {
        fn remedy(&self) -> Option<&'static str> {
            matches!(self, Self::WithCause).then_some("mend it")
        }
    }

    impl fmt::Display for ChainedTestError {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(match self {
                Self::WithCause => "cannot start",
                Self::RepeatsCause => "cannot parse: an error occurred when formatting an argument",
            })
        }
    }

    impl Error for ChainedTestError {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&fmt::Error)
        }
    }

    #[test]
    fn debug_prints_message_causes_and_remedy() {
        let cause = "an error occurred when formatting an argument";
        let text = format!("cannot start: {cause}; mend it");
        assert_eq!(format!("{:?}", ChainedTestError::WithCause), text);
        assert_eq!(
            format!("{:?}", ChainedTestError::RepeatsCause),
            format!("cannot parse: {cause}")
        );
    }
}
