//! A macro for stream wrappers that do not change what is written.

/// Implements `AsyncWrite` for a wrapper by delegating to one of its fields. If a `guard` is named,
/// that method of the wrapper precedes each write, flush and shutdown, and can fail it.
/// `before_write` precedes only the writes.
#[macro_export]
macro_rules! pass_writes_on {
    (
        $wrapper:ident $(<$inner:ident>)? .$stream:ident
        $(, guard: $guard:ident)?
        $(, before_write: $before_write:ident)?
    ) => {
        impl$(<$inner: AsyncWrite + Unpin>)? AsyncWrite for $wrapper$(<$inner>)? {
            fn poll_write(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                $(self.$guard(cx)?;)?
                $(self.$before_write();)?
                Pin::new(&mut self.$stream).poll_write(cx, bytes)
            }

            fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                $(self.$guard(cx)?;)?
                Pin::new(&mut self.$stream).poll_flush(cx)
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                $(self.$guard(cx)?;)?
                Pin::new(&mut self.$stream).poll_shutdown(cx)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[io::IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                $(self.$guard(cx)?;)?
                $(self.$before_write();)?
                Pin::new(&mut self.$stream).poll_write_vectored(cx, slices)
            }

            fn is_write_vectored(&self) -> bool {
                self.$stream.is_write_vectored()
            }
        }
    };
}
