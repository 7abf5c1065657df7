//! Formatting for errors, their causes and their remedies.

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

/// An error that may know how to fix its cause.
///
/// `Display` says what failed and [`Error::source`] says why, so neither includes the remedy.
pub trait Remedy: Error {
    /// Suggests a fix, phrased as an instruction such as `renew the certificate`.
    fn remedy(&self) -> Option<String> {
        None
    }
}

/// Like [`ErrorChain`], followed by any remedy, as in `file not found; check the path`.
#[derive(Clone, Copy, Debug)]
pub struct WithRemedy<'a>(pub &'a dyn Remedy);

impl fmt::Display for WithRemedy<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ErrorChain(self.0).fmt(f)?;
        match self.0.remedy() {
            Some(remedy) => write!(f, "; {remedy}"),
            None => Ok(()),
        }
    }
}

/// Implements [`Remedy`] and a readable `Debug` for error types.
///
/// Users see the `Debug` output when an error is unwrapped or returned from `main`. This macro
/// makes it print the message and its causes, followed by a remedy if you name a method that
/// returns one. The method is inherent so that applications can call it without importing a trait.
#[macro_export]
macro_rules! debug_as_text {
    ($($error:ty $(, $remedy:ident)?;)+) => {$(
        #[doc(hidden)]
        impl $crate::Remedy for $error {
            $(fn remedy(&self) -> Option<String> {
                self.$remedy().map(String::from)
            })?
        }

        impl ::std::fmt::Debug for $error {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                ::std::write!(f, "{}", $crate::WithRemedy(self))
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
