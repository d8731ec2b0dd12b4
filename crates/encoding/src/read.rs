//! Reads values.

use std::{fmt::Display, slice};

use serde::de::{self, Deserialize, DeserializeSeed, IntoDeserializer, Visitor};

use crate::{DEPTH, Error, Layout, is_new};

/// What a missing field is read from. No type needs so many bytes for its zero.
static ZEROS: [u8; 256] = [0; 256];

pub(crate) fn read<'a, T: Deserialize<'a>>(layout: Layout, bytes: &'a [u8]) -> Result<(T, &'a [u8]), Error> {
    let mut reader = Reader { bytes, layout, depth: 0 };
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.bytes))
}

struct Reader<'de> {
    bytes: &'de [u8],
    layout: Layout,
    depth: u8,
}

impl<'de> Reader<'de> {
    #[inline]
    fn byte(&mut self) -> Result<u8, Error> {
        let (first, rest) = self.bytes.split_first().ok_or(Error::End)?;
        self.bytes = rest;
        Ok(*first)
    }

    #[inline]
    fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Error> {
        let first = self.byte()?;
        let number = if first < 0x80 { first.into() } else { self.rest_of_number(first)? };
        number.try_into().map_err(|_| Error::TooLarge)
    }

    fn rest_of_number(&mut self, first: u8) -> Result<u64, Error> {
        let (mut number, mut shift) = (u64::from(first & 0x7f), 7);
        loop {
            let byte = self.byte()?;
            if shift == 63 && byte > 1 {
                return Err(Error::TooLarge);
            }
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
            shift += 7;
        }
    }

    fn long_number(&mut self) -> Result<u128, Error> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = self.byte()?;
            if shift == 126 && byte > 3 {
                return Err(Error::TooLarge);
            }
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
            shift += 7;
        }
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'de [u8], Error> {
        let (first, rest) = self.bytes.split_at_checked(length).ok_or(Error::End)?;
        self.bytes = rest;
        Ok(first)
    }

    #[inline]
    fn counted_bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = self.number()?;
        self.take(length)
    }

    fn text(&mut self) -> Result<&'de str, Error> {
        std::str::from_utf8(self.counted_bytes()?).map_err(de::Error::custom)
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], Error> {
        self.take(LENGTH)?.try_into().map_err(|_| Error::End)
    }

    /// Reads a struct. Skips the fields that a newer program has added.
    fn fields<V: Visitor<'de>>(&mut self, names: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        let rest = self.enter_struct()?;
        let mut fields = Fields { reader: self, names: names.iter(), rest, is_past_end: false };
        let value = visitor.visit_seq(&mut fields);
        fields.finish();
        value
    }

    /// In the growing layout, limits the input to the next struct, and returns the bytes after it.
    #[inline]
    fn enter_struct(&mut self) -> Result<Option<&'de [u8]>, Error> {
        if self.layout == Layout::Fixed {
            return Ok(None);
        }
        let fields = self.counted_bytes()?;
        Ok(Some(std::mem::replace(&mut self.bytes, fields)))
    }
}

/// The fields of a struct.
struct Fields<'a, 'de> {
    reader: &'a mut Reader<'de>,
    names: slice::Iter<'static, &'static str>,
    /// Where the input continues. In the growing layout, this is after the struct. In the fixed layout, it is only set while a
    /// missing field is read from [`ZEROS`].
    rest: Option<&'de [u8]>,
    /// In the growing layout: all further fields are missing.
    is_past_end: bool,
}

impl<'de> Fields<'_, 'de> {
    /// Not inlined, so that it is compiled once for each type of field, and not for each field.
    #[inline(never)]
    fn field<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.start_field();
        seed.deserialize(&mut *self.reader)
    }

    /// Points the reader at the next field.
    #[inline]
    fn start_field(&mut self) {
        if self.reader.layout == Layout::Fixed || self.reader.bytes.is_empty() || self.is_past_end {
            self.start_fixed_or_missing();
        }
    }

    fn start_fixed_or_missing(&mut self) {
        if self.reader.layout == Layout::Growing {
            (self.reader.bytes, self.is_past_end) = (&ZEROS, true);
            return;
        }
        self.finish();
        if self.names.next().is_some_and(|name| is_new(name)) {
            self.rest = Some(std::mem::replace(&mut self.reader.bytes, &ZEROS));
        }
    }

    #[inline]
    fn finish(&mut self) {
        if let Some(rest) = self.rest.take() {
            self.reader.bytes = rest;
        }
    }
}

impl<'de> de::SeqAccess<'de> for &mut Fields<'_, 'de> {
    type Error = Error;

    /// This is compiled for each field of each struct. It never returns `None`, so the compiler drops the caller's code for
    /// a struct that is too short.
    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.field(seed).map(Some)
    }
}

/// The elements of a list, a tuple or a map.
struct Elements<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
}

impl<'de> de::SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// Signed numbers are zigzag-encoded: 0, −1, 1, −2, …
macro_rules! signed {
    ($number:expr, $type:ty) => {{
        let number = $number;
        (number >> 1).cast_signed() ^ -((number & 1).cast_signed())
    }};
}

macro_rules! values {
    ($($method:ident => $visit:ident(|$reader:ident| $read:expr);)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let $reader = self;
            visitor.$visit($read)
        }
    )*};
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    values! {
        deserialize_u8 => visit_u8(|reader| reader.byte()?);
        deserialize_i8 => visit_i8(|reader| reader.byte()?.cast_signed());
        deserialize_u16 => visit_u16(|reader| reader.number()?);
        deserialize_u32 => visit_u32(|reader| reader.number()?);
        deserialize_u64 => visit_u64(|reader| reader.number()?);
        deserialize_u128 => visit_u128(|reader| reader.long_number()?);
        deserialize_i16 => visit_i16(|reader| signed!(reader.number::<u16>()?, i16));
        deserialize_i32 => visit_i32(|reader| signed!(reader.number::<u32>()?, i32));
        deserialize_i64 => visit_i64(|reader| signed!(reader.number::<u64>()?, i64));
        deserialize_i128 => visit_i128(|reader| signed!(reader.long_number()?, i128));
        deserialize_f32 => visit_f32(|reader| f32::from_le_bytes(reader.array()?));
        deserialize_f64 => visit_f64(|reader| f64::from_le_bytes(reader.array()?));
        deserialize_char => visit_borrowed_str(|reader| reader.text()?);
        deserialize_str => visit_borrowed_str(|reader| reader.text()?);
        deserialize_string => visit_borrowed_str(|reader| reader.text()?);
        deserialize_bytes => visit_borrowed_bytes(|reader| reader.counted_bytes()?);
        deserialize_byte_buf => visit_borrowed_bytes(|reader| reader.counted_bytes()?);
        deserialize_seq => visit_seq(|reader| Elements { left: reader.number()?, reader });
        deserialize_map => visit_map(|reader| Elements { left: reader.number()?, reader });
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::Unsupported)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::Unsupported)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::Unsupported)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.byte()? {
            0 => visitor.visit_bool(false),
            1 => visitor.visit_bool(true),
            other => Err(Error::Unexpected(other)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.byte()? {
            0 => visitor.visit_none(),
            1 => visitor.visit_some(self),
            other => Err(Error::Unexpected(other)),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Elements { reader: self, left: length })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(names, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(self)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Reader<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let variant: u32 = self.number()?;
        Ok((seed.deserialize(IntoDeserializer::<Error>::into_deserializer(variant))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Reader<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    /// A type that contains itself does so in a variant.
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        if self.depth == DEPTH {
            return Err(Error::TooDeep);
        }
        self.depth += 1;
        let value = seed.deserialize(&mut *self);
        self.depth -= 1;
        value
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_tuple(self, length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, names: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        self.fields(names, visitor)
    }
}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Self::Refused(message.to_string().into())
    }
}
